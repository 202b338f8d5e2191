#!/usr/bin/env python3
"""Prints the last lines of each failed test in files of `go test -json` events.

The log of a cluster buries the one line that says why its test failed, so log records are left out.
"""

import collections
import json
import re
import sys

LINES = 12
NOISE = re.compile(r"^=== |^\s*--- |\blevel=(DEBUG|INFO|WARN|ERROR)\b")

for path in sys.argv[1:]:
    outputs: dict[str, list[str]] = collections.defaultdict(list)
    with open(path, encoding="utf-8") as events:
        for event in map(json.loads, events):
            name = f"{event.get('Package', '')} {event.get('Test', '')}"
            outputs[name].append(event.get("Output", ""))  # a long line arrives in pieces
            if event["Action"] == "fail":
                lines = "".join(outputs[name]).splitlines()
                kept = [line[:400] for line in lines if not NOISE.search(line)]
                print(f"Failed: {name}", *kept[-LINES:], sep="\n")

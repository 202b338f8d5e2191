#!/usr/bin/env bash
# Three nodes on loopback until Ctrl-C; scripts/run_cluster.sh has the details.
exec "$(dirname "$0")/scripts/run_cluster.sh" "$@"

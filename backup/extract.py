#!/usr/bin/env python3
"""Gives back a bucket of this backup as files, without BucketDB.

usage: extract.py BUCKET TARGET [SNAPSHOT]

TARGET is a directory to be made. SNAPSHOT is a name in snapshots/BUCKET without
its ending; the newest is taken where none is given. Only root gives back owners
and devices.
"""
import base64, hashlib, json, os, sys

here = os.path.dirname(os.path.abspath(__file__))
failed = 0


def complain(path, why):
    global failed
    failed += 1
    line = "%s: %s" % (os.fsdecode(path), why)
    print("".join(c if c.isprintable() else ascii(c)[1:-1] for c in line), file=sys.stderr)


def name(v):
    return base64.b64decode(v["base64"]) if isinstance(v, dict) else v.encode()


def below(root, rel):
    return (root + b"/" + rel).rstrip(b"/")  # a key may begin with "/"


def content(path, size, pieces):
    with open(path, "xb") as f:
        for p in pieces:
            with open(os.path.join(here, "data", p["sha256"][:2], p["sha256"]), "rb") as piece:
                f.seek(p["offset"])
                digest = hashlib.sha256()
                while block := piece.read(1 << 20):
                    digest.update(block)
                    f.write(block)
            if digest.hexdigest() != p["sha256"]:
                complain(path, "the piece %s is damaged" % p["sha256"])
        f.truncate(size)


def make(path, node, pieces):
    kind = node["type"]
    if kind == "dir":
        if os.path.islink(path) or os.path.isfile(path):  # an object and a directory may have one name
            os.rename(path, path + b".object")
            complain(path, "there is a directory of this name, too: the file is now %s" % os.fsdecode(path + b".object"))
        os.makedirs(path, 0o700, exist_ok=True)
    elif kind == "file":
        content(path, node["size"], pieces)
    elif kind == "symlink":
        os.symlink(name(node["target"]), path)
    else:
        types = {"fifo": 0o010000, "socket": 0o140000, "char": 0o020000, "block": 0o060000}
        os.mknod(path, types[kind] | 0o600, node.get("rdev", 0))


def dress(path, node):
    if os.geteuid() == 0:
        os.chown(path, node["uid"], node["gid"], follow_symlinks=False)
    if node["type"] != "symlink":
        os.chmod(path, node["mode"])
    for x in node.get("xattrs", []):
        if name(x["name"]).startswith(b"trusted.bucketdb."):
            continue  # what S3 knows of an object
        try:
            os.setxattr(path, name(x["name"]), base64.b64decode(x["value"]), follow_symlinks=False)
        except OSError as e:
            complain(path, "attribute %s: %s" % (x["name"], e))
    os.utime(path, ns=(int(node["atime"]), int(node["mtime"])), follow_symlinks=False)


def main(bucket, target, snapshot=None):
    where = os.path.join(here, "snapshots", bucket)
    if snapshot is None:
        snapshot = max(f for f in os.listdir(where) if f.endswith(".jsonl"))[: -len(".jsonl")]
    os.mkdir(target, 0o700)
    root, dirs, ended = os.fsencode(target), [], False
    for text in open(os.path.join(where, snapshot + ".jsonl"), encoding="utf-8"):
        entry = json.loads(text)
        ended = "end" in entry
        if "path" not in entry:
            continue
        rel = name(entry["path"])
        path = below(root, rel)
        try:
            if b".." in rel.split(b"/"):
                raise ValueError("a path may not have .. in it")
            if "missing" in entry:
                raise ValueError(entry["missing"])
            if "link" in entry:
                os.link(below(root, name(entry["link"])), path, follow_symlinks=False)
                continue
            node = entry["node"]
            make(path, node, entry.get("pieces", []))
            if node["type"] == "dir":
                dirs.append((path, node))
            else:
                dress(path, node)
        except (OSError, ValueError) as e:
            complain(path, e)
    for path, node in reversed(dirs):
        dress(path, node)
    if not ended:
        complain(root, "the snapshot breaks off")


if len(sys.argv) not in (3, 4):
    sys.exit(__doc__)
main(*sys.argv[1:])
sys.exit(1 if failed else 0)

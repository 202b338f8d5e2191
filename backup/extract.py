#!/usr/bin/env python3
"""Gives back a bucket of this backup as files, without BucketDB.

usage: extract.py [--key FILE] [--versions] [--allow-suid] [--allow-dev] BUCKET TARGET [SNAPSHOT]

TARGET is a directory to be made. SNAPSHOT is a name in snapshots/BUCKET without
its ending; the one with the newest state is taken where none is given. Only root
gives back owners and devices.

--key FILE  decrypts an encrypted backup. That needs the program age, 1.3 or later.
--versions  also extracts each noncurrent version, as NAME@VERSION-ID.
--allow-suid  keeps setuid and setgid bits and capabilities of files, and
--allow-dev   creates devices. Any writer of the bucket could have stored those.
"""
import argparse, base64, calendar, hashlib, hmac, io, json, os, subprocess, sys, time

here = os.path.dirname(os.path.abspath(__file__))
failed = 0
safe = set()  # directories that are in the target


def complain(path, why):
    global failed
    failed += 1
    line = "%s: %s" % (os.fsdecode(path), why)
    print("".join(c if c.isprintable() else ascii(c)[1:-1] for c in line), file=sys.stderr)


def name(v):
    return base64.b64decode(v["base64"]) if isinstance(v, dict) else v.encode()


def below(root, rel):
    return (root + b"/" + rel).rstrip(b"/")  # a key may begin with "/"


def hide(kind, plain):
    """Returns the name under which an encrypted backup has a bucket or a piece."""
    return hmac.new(secret, kind + b":" + plain, "sha256").hexdigest()


def stored(path):
    """Opens a file of the backup."""
    if not args.key:
        return open(path, "rb")
    age = subprocess.run(["age", "--decrypt", "-i", args.key, path], capture_output=True)
    if age.returncode:
        raise ValueError("%s: %s" % (path, age.stderr.decode(errors="replace").strip()))
    return io.BytesIO(age.stdout)


def piece(sha256):
    file = hide(b"piece", bytes.fromhex(sha256)) if args.key else sha256
    return stored(os.path.join(here, "data", file[:2], file))


def entries(lines):
    """Yields the lines of a snapshot, with those of each segment in its place."""
    for text in lines:
        line = json.loads(text)
        if "segment" not in line:
            yield line
            continue
        segment = line["segment"]
        try:
            with piece(segment["sha256"]) as f:
                inner = f.read()
            if hashlib.sha256(inner).hexdigest() != segment["sha256"]:
                raise ValueError("the piece %s is damaged" % segment["sha256"])
        except (OSError, ValueError) as e:
            complain(name(segment["first"]), "%d names from here on are lost: %s" % (segment["entries"], e))
            continue
        yield from entries(inner.splitlines())


def newest(where):
    """Returns the snapshot with the newest state, whatever its date."""
    heads = {}
    for file in os.listdir(where):
        if file.endswith(".jsonl"):
            with stored(os.path.join(where, file)) as f:
                heads[file[: -len(".jsonl")]] = json.loads(f.readline())["backup"]
    counted = [n for n in heads if "sequence" in heads[n]]
    if not counted:
        return max(heads)
    last = heads[max(counted, key=lambda n: heads[n]["sequence"])]
    origin = lambda h: (h["cluster"], h["bucket"]["root"], h["bucket"]["created"])
    state = lambda n: (heads[n].get("state", 0), not heads[n].get("chosen"), heads[n]["sequence"])
    best = max((n for n in counted if origin(heads[n]) == origin(last)), key=state)
    # Releases before 0.5.0 only date their snapshots.
    head = heads[best]
    when = head["source"]["created"] if head.get("chosen") else head["started"]
    followed = {n for h in heads.values() for n in h.get("follows", [])}
    later = [n for n in heads if n not in counted and n not in followed and instant(heads[n]["started"]) > instant(when)]
    return max(later, default=best)


def instant(text):
    return calendar.timegm(time.strptime(text[:19], "%Y-%m-%dT%H:%M:%S")), float("0" + text[19:].rstrip("Z"))


def content(path, size, pieces):
    with open(path, "xb") as f:
        for p in pieces:
            with piece(p["sha256"]) as part:
                f.seek(p["offset"])
                digest = hashlib.sha256()
                while block := part.read(1 << 20):
                    digest.update(block)
                    f.write(block)
            if digest.hexdigest() != p["sha256"]:
                complain(path, "the piece %s is damaged" % p["sha256"])
        f.truncate(size)


def check_parents(root, path):
    """Makes the directories of a version whose own are deleted, and follows no symlink out of the target."""
    parent = os.path.dirname(path)
    if path == root or parent in safe:
        return
    if os.path.realpath(parent) != os.path.normpath(os.path.realpath(root) + parent[len(root) :]):
        raise ValueError("a symbolic link has the name of its directory")
    os.makedirs(parent, 0o700, exist_ok=True)
    safe.add(parent)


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
    elif kind in ("char", "block") and not args.allow_dev:
        raise ValueError("it is a device, which needs --allow-dev")
    else:
        types = {"fifo": 0o010000, "socket": 0o140000, "char": 0o020000, "block": 0o060000}
        os.mknod(path, types[kind] | 0o600, node.get("rdev", 0))


def dress(path, node):
    if os.geteuid() == 0:
        os.chown(path, node["uid"], node["gid"], follow_symlinks=False)
    mode = node["mode"]
    if node["type"] == "file" and mode & 0o6000 and not args.allow_suid:
        mode &= ~0o6000
        complain(path, "its setuid and setgid bits need --allow-suid")
    if node["type"] != "symlink":
        os.chmod(path, mode)
    for x in node.get("xattrs", []):
        if name(x["name"]).startswith(b"trusted.bucketdb."):
            continue  # what S3 knows of an object
        if name(x["name"]) == b"security.capability" and not args.allow_suid:
            complain(path, "its capabilities need --allow-suid")
            continue
        try:
            os.setxattr(path, name(x["name"]), base64.b64decode(x["value"]), follow_symlinks=False)
        except OSError as e:
            complain(path, "attribute %s: %s" % (x["name"], e))
    os.utime(path, ns=(int(node["atime"]), int(node["mtime"])), follow_symlinks=False)


def main(bucket, target, snapshot):
    if args.key:
        where = os.path.join(here, "encrypted-" + hide(b"key", b"")[:16], hide(b"bucket", bucket.encode())[:32])
    else:
        where = os.path.join(here, "snapshots", bucket)
    if not os.path.isdir(where):
        sys.exit("there is no backup of %s here; one that is encrypted needs its --key" % bucket)
    lines = stored(os.path.join(where, (snapshot or newest(where)) + ".jsonl"))
    os.mkdir(target, 0o700)
    root, dirs, ended = os.fsencode(target), [], False
    for entry in entries(lines):
        head = entry.get("backup", {})
        if head.get("format", 1) > 2:
            sys.exit("this snapshot needs the extract.py of a newer release")
        if args.versions and head.get("bucket", {}).get("versioning") and not head.get("history"):
            complain(root, "the bucket had versioning, but this snapshot has no noncurrent versions")
        if head.get("inconsistent"):
            complain(root, "the bucket was read file by file, so a file that was renamed meanwhile may be missing")
        ended = "end" in entry
        if "path" not in entry or entry.get("marker") or entry.get("noncurrent") and not args.versions:
            continue
        rel = name(entry["path"])
        if entry.get("noncurrent"):
            rel += b"@" + entry["version_id"].encode()
        path = below(root, rel)
        try:
            if b".." in rel.split(b"/"):
                raise ValueError("a path may not have .. in it")
            if "missing" in entry:
                raise ValueError(entry["missing"])
            check_parents(root, path)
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


parser = argparse.ArgumentParser(usage=argparse.SUPPRESS, description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
parser.add_argument("--key", help=argparse.SUPPRESS)
for flag in "--versions", "--allow-suid", "--allow-dev":
    parser.add_argument(flag, action="store_true", help=argparse.SUPPRESS)
for positional, count in ("bucket", None), ("target", None), ("snapshot", "?"):
    parser.add_argument(positional, nargs=count, help=argparse.SUPPRESS)
if len(sys.argv) == 1:
    sys.exit(__doc__)
args = parser.parse_args()
try:
    if args.key:
        with open(args.key, "rb") as f:
            secret = next((l.strip().upper() for l in f if l.upper().strip().startswith(b"AGE-SECRET-KEY-")), b"")
    main(args.bucket, args.target, args.snapshot)
except (OSError, ValueError) as e:
    sys.exit(e)
sys.exit(1 if failed else 0)

package sse

import (
	"bytes"
	"encoding/hex"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// File is the file of master keys, which is followed: what is added to it counts within lookEvery.
type File struct {
	path string
	log  *slog.Logger

	mu     sync.Mutex // guards what follows
	keys   []Key
	looked time.Time
	was    os.FileInfo // when it was read
	told   string      // what was last said to be wrong with it
}

const lookEvery = time.Second

// OpenFile reads a file of master keys. "": there is none, and no key.
func OpenFile(path string, log *slog.Logger) (*File, error) {
	f := &File{path: path, log: log}
	if path == "" {
		return f, nil
	}
	return f, f.read()
}

func (f *File) read() error {
	f.looked = time.Now()
	info, err := os.Stat(f.path)
	if err == nil && f.was != nil && os.SameFile(info, f.was) && info.ModTime().Equal(f.was.ModTime()) && info.Size() == f.was.Size() {
		return nil
	}
	var text []byte
	if err == nil {
		text, err = os.ReadFile(f.path)
	}
	if err != nil {
		return object.Errorf(object.KindInvalid, "the encryption keys (--encryption-key-file) cannot be read: %w", err)
	}
	keys, err := Parse(text)
	if err != nil {
		return object.Errorf(object.KindInvalid, "the encryption keys in %s (--encryption-key-file): %w", f.path, err)
	}
	for _, k := range f.keys { // there may be no other copy of it
		if !slices.ContainsFunc(keys, func(now Key) bool { return now.ID == k.ID && bytes.Equal(now.Bytes, k.Bytes) }) {
			return object.Errorf(object.KindInvalid, "the encryption key file %s no longer has the key %s: put it back, or the data encrypted with it is lost. Add a new key as the last line on all nodes, then move it to the top. (To remove a key permanently, restart the node.)", f.path, k.ID)
		}
	}
	f.keys, f.was = keys, info
	return nil
}

// list is what the file has now or, while it cannot be read, had.
func (f *File) list() []Key {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.path != "" && time.Since(f.looked) > lookEvery {
		if err := f.read(); err == nil {
			f.told = ""
		} else if text := err.Error(); text != f.told {
			f.told = text
			f.log.Error("keeping the previous encryption keys", "err", err)
		}
	}
	return f.keys
}

// Prints tells the keys apart, and nothing of what they are, for who compares those of two nodes. The current one stands first.
func (f *File) Prints() []string {
	keys := f.list()
	out := make([]string, len(keys))
	for i, k := range keys {
		out[i] = k.ID + ":" + hex.EncodeToString(k.sign([]byte("bucketdb key print"))[len("bucketdb key print"):][:8])
	}
	return out
}

// Current is the key for what is written.
func (f *File) Current() (Key, error) {
	if keys := f.list(); len(keys) > 0 {
		return keys[0], nil
	}
	return Key{}, object.Errorf(object.KindNotSupported, "this node has no encryption keys: write the output of 'bucketdb encryption-key' to a file, copy it to all nodes, and start them with --encryption-key-file")
}

// For is the key that a cipher was made with.
func (f *File) For(c *object.Cipher) (Key, error) {
	for _, k := range f.list() {
		if k.ID != c.Key {
			continue
		}
		if !k.Fits(c) {
			return k, object.Errorf(object.KindPermission, "this data is encrypted with a different key named %s than this node has: put the correct one back into --encryption-key-file", c.Key)
		}
		return k, nil
	}
	return Key{}, object.Errorf(object.KindPermission, "this data is encrypted with the key %s, which this node does not have: put it back into --encryption-key-file", c.Key)
}

package sse

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestStream: bytes that are encrypted at once are decrypted from any place on, also where the ciphertext was moved to another chunk.
func TestStream(t *testing.T) {
	keys, err := Parse([]byte(NewKey(time.Now())))
	if err != nil {
		t.Fatal(err)
	}
	k := keys[0]
	plain := bytes.Repeat([]byte("0123456789"), 100)
	c, text := k.New(), bytes.Clone(plain)
	k.Stream(c, 0).Apply(text)
	if bytes.Contains(text, plain[:16]) {
		t.Error("it is not encrypted")
	}
	for _, at := range []int64{0, 1, 15, 16, 17, 500, 999} {
		got := bytes.Clone(text[at:])
		s := k.Stream(c, at)
		half := len(got) / 2
		s.Apply(got[:half])
		s.Apply(got[half:])
		moved := *c
		moved.From = at
		again := bytes.Clone(text[at:])
		k.Stream(&moved, 0).Apply(again)
		if !bytes.Equal(got, plain[at:]) || !bytes.Equal(again, plain[at:]) {
			t.Errorf("from %d on it is decrypted to something else", at)
		}
	}
	other := Key{k.ID, bytes.Repeat([]byte{1}, KeySize)}
	if !k.Fits(c) || other.Fits(c) {
		t.Error("it is not told which key fits")
	}
	lock := Key{Bytes: k.Bytes}.Lock()
	if !k.Opens(lock) || other.Opens(lock) || k.Opens(&object.SSE{}) || bytes.Contains(lock.Check, k.Bytes) {
		t.Error("it is not told which key opens a file")
	}
}

func TestParse(t *testing.T) {
	one, two := "one:"+strings.Repeat("A", 43)+"=", "two:"+strings.Repeat("B", 42)+"A="
	keys, err := Parse([]byte("# current\r\n" + two + "\r\n\n " + one + "\n"))
	if err != nil || len(keys) != 2 || keys[0].ID != "two" || keys[1].ID != "one" || len(keys[0].Bytes) != KeySize {
		t.Fatal(keys, err)
	}
	for text, says := range map[string]string{
		"": "no key", "# none": "no key", one + "\n" + one: "line 2: duplicate", "one:AAAA": "line 1: key one", strings.Repeat("A", 43) + "=": "line 1 does not", "a b" + one: "line 1 does not", one + "\nx": "line 2: key x",
	} {
		_, err := Parse([]byte(text))
		if !object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "AAAA") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestFileForgetsNoKey: a file that was written over with another key does not make a running node forget the one it has.
func TestFileForgetsNoKey(t *testing.T) {
	path, one, two := filepath.Join(t.TempDir(), "keys"), NewKey(time.Unix(1, 0)), NewKey(time.Unix(2, 0))
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(one)
	f, err := OpenFile(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	k, err := f.Current()
	if err != nil {
		t.Fatal(err)
	}
	c := k.New()
	write(two + "\n\n")
	if err := f.read(); !object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), k.ID) {
		t.Errorf("the key that is missing is told as %v", err)
	}
	if _, err := f.For(c); err != nil {
		t.Error(err)
	}
	write(two + "\n" + one)
	if err := f.read(); err != nil {
		t.Fatal(err)
	}
	if now, err := f.Current(); err != nil || now.ID == k.ID {
		t.Error(now.ID, err)
	}
	if p := f.Prints(); len(p) != 2 || p[0] == p[1] || strings.Contains(one+two, strings.SplitN(p[0], ":", 2)[1]) {
		t.Error(p)
	}
}

package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/backup"
)

// toFormat rewrites a directory with one snapshot of "box" as a release that writes format "1" would have
// left it. Format "2" changes nothing.
func (s session) toFormat(dir, format string) {
	if s.Helper(); format == "2" {
		return
	}
	d, err := backup.Open(dir)
	s.Check(err)
	defer d.Close()
	list, err := d.Snapshots("box")
	s.Check(err)
	path := filepath.Join(dir, "snapshots", "box", list[0].Name+".jsonl")
	raw, err := os.ReadFile(path)
	s.Check(err)
	var first map[string]*backup.Header
	s.Check(json.NewDecoder(bytes.NewReader(raw)).Decode(&first))
	first["backup"].Format, first["backup"].History = 1, false

	var text bytes.Buffer
	var end backup.End
	lines := json.NewEncoder(&text)
	s.Check(lines.Encode(first))
	for e, err := range d.Entries(s.Context(), list[0], "") {
		if s.Check(err); !e.IsCurrent() {
			continue
		}
		flat := backup.Entry{Path: e.Path, Link: e.Link}
		if e.Link == "" {
			flat.Node, flat.Pieces = e.Node, e.Pieces
		}
		s.Check(lines.Encode(flat))
		end.Entries++
	}
	sum := sha256.Sum256(text.Bytes())
	end.SHA256 = sum[:]
	s.Check(lines.Encode(map[string]backup.End{"end": end}))
	s.Check(os.WriteFile(path, text.Bytes(), 0o600))
	s.Check(os.Remove(filepath.Join(dir, "FORMAT")))
}

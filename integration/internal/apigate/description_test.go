package apigate

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

// description is what a release offers. It is kept in testdata, so that the gate builds no release.
type description struct {
	Source      sourceDescription
	CommandLine commandLine
	Served      names // routes and metrics
	Catalogued  names // metrics
}

var (
	textPath  = filepath.Join("testdata", released.Latest.Name()+".json.gz")
	goAPIPath = filepath.Join("testdata", released.Latest.Name()+".types.gz")
)

func readDescription() (d description, err error) {
	text, err := readCompressed(textPath)
	if err != nil {
		return d, err
	}
	d.Source.goAPI, err = readCompressed(goAPIPath)
	return d, errors.Join(err, json.Unmarshal(text, &d))
}

// With BUCKETDB_RECORD_FIXTURE=1, it first builds and describes the release if that has no description.
func TestReleaseIsDescribed(t *testing.T) {
	if _, err := readDescription(); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
		recordDescription(t)
	}
	must(t, readDescription)
}

func recordDescription(t *testing.T) {
	source, err := released.Latest.Source(t.Context())
	check(t, err)
	binary, err := released.Latest.Binary(t.Context())
	check(t, err)
	d := description{CommandLine: releasedCLI(t, source), Served: scrapeNode(t, binary, nil), Catalogued: cataloguedMetrics(t, source)}
	d.Source, err = describeSource(source, released.PublicPackages())
	check(t, err)
	text, err := json.Marshal(d)
	check(t, err)
	check(t, errors.Join(writeCompressed(textPath, text), writeCompressed(goAPIPath, d.Source.goAPI)))
}

func readCompressed(path string) ([]byte, error) {
	packed, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func writeCompressed(path string, content []byte) error {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write(content)
	return errors.Join(err, w.Close(), os.WriteFile(path, packed.Bytes(), 0o644))
}

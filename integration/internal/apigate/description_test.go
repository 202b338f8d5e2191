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

func descriptionPaths(release released.Release) (text, goAPI string) {
	base := filepath.Join("testdata", release.Name())
	return base + ".json.gz", base + ".types.gz"
}

func readDescription(release released.Release) (d description, err error) {
	textPath, goAPIPath := descriptionPaths(release)
	text, err := readCompressed(textPath)
	if err != nil {
		return d, err
	}
	d.Source.goAPI, err = readCompressed(goAPIPath)
	return d, errors.Join(err, json.Unmarshal(text, &d))
}

func describedRelease(t *testing.T, release released.Release) description {
	t.Helper()
	d, err := readDescription(release)
	check(t, err)
	return d
}

// With BUCKETDB_RECORD_FIXTURE=1, it first builds and describes the releases that lack a description.
func TestEveryReleaseIsDescribed(t *testing.T) {
	for _, release := range released.All() {
		t.Run(release.Name(), func(t *testing.T) {
			if _, err := readDescription(release); err != nil && os.Getenv("BUCKETDB_RECORD_FIXTURE") == "1" {
				recordDescription(t, release)
			}
			describedRelease(t, release)
		})
	}
}

func recordDescription(t *testing.T, release released.Release) {
	source, err := release.Source(t.Context())
	check(t, err)
	binary, err := release.Binary(t.Context())
	check(t, err)
	d := description{CommandLine: releasedCLI(t, release), Served: scrapeNode(t, binary, nil), Catalogued: cataloguedMetrics(t, source)}
	d.Source, err = describeSource(source)
	check(t, err)
	text, err := json.Marshal(d)
	check(t, err)
	textPath, goAPIPath := descriptionPaths(release)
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

package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// writeNamesInUse makes a file on the mount, a pair of objects, and an implicit directory with a mode of its own.
func writeNamesInUse(t *testing.T, f recordFixture) {
	check(t, os.WriteFile(f.path("file"), f.content("file", 100), 0o644))
	for _, key := range []string{"pair", "pair/below", "private/only"} {
		_, err := f.rest.Put(t.Context(), f.bucket, key, strings.NewReader(key), api.PutOptions{})
		check(t, err)
	}
	dir, err := f.rest.Resolve(t.Context(), f.bucket, "private")
	check(t, err)
	_, err = f.rest.SetAttr(t.Context(), dir.ID, api.SetAttr{Mode: new(uint32(0o750))})
	check(t, err)
}

func verifyNamesInUse(t *testing.T, f recordFixture) {
	wantFileBytes(t, f.path("file"), f.content("file", 100))
	wantFileBytes(t, f.path("pair/below"), []byte("pair/below"))
	wantSame(t, "mode", f.lstat(t, "private").Mode&0o7777, 0o750)
}

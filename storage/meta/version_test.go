package meta

import (
	"bytes"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestTestedBadgerIsTheRequiredOne(t *testing.T) {
	t.Parallel()
	mod, err := os.ReadFile("../../go.mod")
	must(t, err)
	if !bytes.Contains(mod, []byte(badgerModule+" "+testedBadger+"\n")) {
		t.Errorf("go.mod does not require Badger %s: run this package's tests, then update testedBadger", testedBadger)
	}
}

func TestUntestedBadgerIsRefusedOnlyIfItBehavesDifferently(t *testing.T) {
	for _, c := range []struct {
		version, missingLine string
		warned, refused      bool
	}{
		{version: testedBadger},
		{version: "v4.99.0", warned: true},
		{version: "v4.99.0", missingLine: lineKeys, refused: true},
		{version: "v4.99.0", missingLine: lineStats, refused: true},
	} {
		var log bytes.Buffer
		probe := func() error { return probeCompaction(&compactionProbe{ignore: c.missingLine}) }
		err := checkBadger(c.version, probe, slog.New(slog.NewTextHandler(&log, nil)))
		if refused := object.IsKind(err, object.KindVersion); refused != c.refused || !refused && err != nil {
			t.Errorf("%+v: error %v", c, err)
		}
		if warned := strings.Contains(log.String(), "untested version"); warned != c.warned {
			t.Errorf("%+v: log %q", c, log.String())
		}
	}
}

func TestMissingPrivateFieldIsAnError(t *testing.T) {
	t.Parallel()
	var f fieldFinder
	absent := f.field(reflect.TypeFor[badger.DB](), "absent", nil)
	f.field(absent.Type, "inner", nil)
	if f.err == nil || !strings.Contains(f.err.Error(), "absent") {
		t.Errorf("error %v, want one that names the field", f.err)
	}
}

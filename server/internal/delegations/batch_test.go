package delegations

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func FuzzParseBatch(f *testing.F) {
	list, err := json.Marshal(api.Batch{Calls: []api.BatchCall{{Op: api.BatchCreate, Dir: 1, Size: 4}, {Op: api.BatchClaim, Dir: 1}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(append(list, "text"...), len(list))
	f.Add(list, len(list))
	f.Fuzz(func(t *testing.T, body []byte, length int) {
		batch, err := parseBatch(body, length)
		if err != nil {
			return
		}
		var contents []byte
		for _, call := range batch.Calls {
			contents = append(contents, call.Content...)
		}
		if !bytes.Equal(contents, body[length:]) {
			t.Errorf("the contents are %q", contents)
		}
	})
}

func FuzzParseOvertakes(f *testing.F) {
	for _, header := range []string{"", "1, 0", "1", "1,0,0", "-1,0", ","} {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		calls := make([]replication.DelegatedCall, 2)
		if parseOvertakes(header, calls) == nil && header != "" && (strings.Count(header, ",") != 1 || min(calls[0].Overtakes, calls[1].Overtakes) < 0) {
			t.Errorf("%q is taken as %d and %d", header, calls[0].Overtakes, calls[1].Overtakes)
		}
	})
}

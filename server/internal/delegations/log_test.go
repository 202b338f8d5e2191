package delegations

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func FuzzParseLog(f *testing.F) {
	list, err := json.Marshal(api.Log{Padding: 2, Steps: []api.Step{
		{Op: api.StepWrite, Seq: 1, Dir: 1, Inode: 2, Ranges: []api.Range{{Length: 4}}, Size: 4}, {Op: api.StepReserve, Seq: 2, Dir: 1}}})
	if err != nil {
		f.Fatal(err)
	}
	if steps, err := parseLog(append(bytes.Clone(list), "text\x00\x00"...), len(list)); err != nil || string(steps[0].Content) != "text" {
		f.Fatalf("got %+v, %v", steps, err)
	}
	f.Add(append(bytes.Clone(list), "text\x00\x00"...), len(list))
	f.Add(list, len(list))
	f.Add([]byte(`{"steps":null,"padding":1} `), 26)
	f.Fuzz(func(t *testing.T, body []byte, length int) {
		steps, err := parseLog(body, length)
		if err != nil {
			return
		}
		var contents []byte
		for _, step := range steps {
			contents = append(contents, step.Content...)
		}
		if !bytes.HasPrefix(body[length:], contents) || len(steps) > api.MaxLogSteps {
			t.Errorf("%d steps have the contents %q", len(steps), contents)
		}
	})
}

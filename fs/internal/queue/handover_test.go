package queue

import (
	"reflect"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// fill gives each exported field a value of its own, unless it is listed.
func fill(v reflect.Value, next *int64, omitted ...string) {
	switch *next++; v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && !slices.Contains(omitted, field.Name) {
				fill(value, next, omitted...)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), next, omitted...)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), next, omitted...)
	case reflect.String:
		v.SetString(string(rune('A' + *next)))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(*next).Convert(v.Type()))
	}
}

// A field that is added to a step fails this test until the journal has it.
func TestJournalHasAllOfAStep(t *testing.T) {
	var want Step
	// The first two come with the token and the buffer. No call of a mount sets the others.
	fill(reflect.ValueOf(&want).Elem(), new(int64), "Seq", "Content", "Xattrs", "ETag", "ContentType", "Meta")
	want.Op, want.Size, want.number = api.StepSetXattr, 0, 1
	var written, read journal.Step
	want.encode(&written)
	if journal.Decode(journal.Encode(&written), &read); !reflect.DeepEqual(*decodeStep(read), want) {
		t.Errorf("got  %+v,\nwant %+v", *decodeStep(read), want)
	}
}

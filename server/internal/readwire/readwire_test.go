package readwire

import (
	"bufio"
	"bytes"
	"math"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

func reader(b []byte) *bufio.Reader { return bufio.NewReader(bytes.NewReader(b)) }

// Nodes and clients of different releases share these bytes.
func TestEncodingIsStable(t *testing.T) {
	request, ok := Request{Inode: 1, Version: 2, Offset: 3, Length: 4, Header: http.Header{"Bucketdb-Way": {"a", "bc"}}}.Append(nil)
	want := "\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x04" +
		"\x00\x09\x02\x00\x01a\x02\x00\x02bc"
	if !ok || string(request) != want {
		t.Errorf("the request is %q, %v", request, ok)
	}
	response, ok := Response{Status: 206, Length: 4, Header: http.Header{"Content-Range": {"r"}, "Etag": {"omitted"}}}.Append(nil)
	if !ok || string(response) != "\x00\xce\x00\x00\x00\x04\x00\x04\x03\x00\x01r" {
		t.Errorf("the response is %q, %v", response, ok)
	}
}

func TestInexpressibleRequests(t *testing.T) {
	for name, r := range map[string]Request{
		"a negative offset":   {Offset: -1, Length: 1},
		"no bytes":            {},
		"too many bytes":      {Length: MaxLength + 1},
		"an overflow":         {Offset: math.MaxInt64, Length: 1},
		"an unknown header":   {Length: 1, Header: http.Header{"X-Amz-Date": {"now"}}},
		"a long header":       {Length: 1, Header: http.Header{"Prefer": {strings.Repeat("x", 1<<16)}}},
		"a control character": {Length: 1, Header: http.Header{"Prefer": {"a\nb"}}},
	} {
		if _, ok := r.Append(nil); ok {
			t.Errorf("a request with %s was encoded", name)
		}
	}
}

// Whatever is accepted can be encoded again, and then reads the same.
func FuzzRead(f *testing.F) {
	request, _ := Request{Inode: 1, Length: 4096, Header: http.Header{"Authorization": {"Bearer x"}, "Bucketdb-Way": {"a", ""}}}.Append(nil)
	response, _ := Response{Status: 206, Length: 4096, Header: http.Header{"Content-Range": {"bytes 0-4095/8192"}}}.Append(nil)
	for _, seed := range [][]byte{request, response, request[:len(request)-1], response[:7]} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := ReadRequest(reader(b)); err == nil {
			encoded, ok := r.Append(nil)
			if again, err := ReadRequest(reader(encoded)); !ok || err != nil || !reflect.DeepEqual(r, again) {
				t.Errorf("%+v became %+v: %v, %v", r, again, ok, err)
			}
		}
		if r, err := ReadResponse(reader(b)); err == nil {
			encoded, ok := r.Append(nil)
			if again, err := ReadResponse(reader(encoded)); !ok || err != nil || !reflect.DeepEqual(r, again) {
				t.Errorf("%+v became %+v: %v, %v", r, again, ok, err)
			}
		}
	})
}

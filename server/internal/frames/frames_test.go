package frames

import (
	"bufio"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func reader(b string) *bufio.Reader { return bufio.NewReaderSize(strings.NewReader(b), 32) }

// Nodes and clients of different releases share these bytes.
func TestEncodingIsStable(t *testing.T) {
	request, ok := Request{Method: "PUT", Target: "/fs/x?y", Length: 4, Header: http.Header{"Prefer": {"a", "bc"}}}.Append(nil)
	if want := "\x00\x00\x00\x1f\x00\x00\x00\x04\x03PUT\x07/fs/x?y\x06Prefer\x01a\x06Prefer\x02bc"; !ok || string(request) != want {
		t.Errorf("the request is %q, %v", request, ok)
	}
	response, ok := Response{Status: 206, Length: 4, Header: http.Header{"Etag": {"e"}, "Content-Length": {"4"}}}.Append(nil)
	if !ok || string(response) != "\x00\x00\x00\x09\x00\x00\x00\x04\x00\xce\x04Etag\x01e" {
		t.Errorf("the response is %q, %v", response, ok)
	}
}

// What the client cannot encode, the node refuses.
func TestInexpressibleRequests(t *testing.T) {
	for name, r := range map[string]Request{
		"HEAD":                 {Method: "HEAD", Target: Prefix},
		"another route":        {Method: "GET", Target: "/buckets"},
		"another host":         {Method: "GET", Target: "http://other/fs/"},
		"too many bytes":       {Method: "PUT", Target: Prefix, Length: MaxRequestBody + 1},
		"a long header":        {Method: "GET", Target: Prefix, Header: http.Header{"Prefer": {strings.Repeat("x", maxRequestHead)}}},
		"a control character":  {Method: "GET", Target: Prefix, Header: http.Header{"Prefer": {"a\nb"}}},
		"a name in lower case": {Method: "GET", Target: Prefix, Header: http.Header{"via": {"proxy"}}},
	} {
		if _, ok := r.Append(nil); ok {
			t.Errorf("a request with %s was encoded", name)
		}
		b := appendString(appendString(make([]byte, lengthsSize), r.Method), r.Target)
		for name, values := range r.Header {
			b = appendString(appendString(b, name), values[0])
		}
		putLengths(b, r.Length)
		if _, err := ReadRequest(reader(string(b))); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("reading a request with %s returns %v", name, err)
		}
	}
}

// Whatever is accepted can be encoded again, and then reads the same.
func FuzzRead(f *testing.F) {
	request, _ := Request{Method: "GET", Target: "/fs/x", Header: http.Header{"Authorization": {"Bearer x"}, "Bucketdb-Way": {"a", ""}}}.Append(nil)
	response, _ := Response{Status: 206, Length: 4096, Header: http.Header{"Content-Range": {"bytes 0-4095/8192"}}}.Append(nil)
	for _, seed := range [][]byte{request, response, request[:len(request)-1], response[:9]} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := ReadRequest(reader(string(b))); err == nil {
			encoded, ok := r.Append(nil)
			if again, err := ReadRequest(reader(string(encoded))); !ok || err != nil || !reflect.DeepEqual(r, again) {
				t.Errorf("%+v became %+v: %v, %v", r, again, ok, err)
			}
		}
		if r, err := ReadResponse(reader(string(b))); err == nil {
			encoded, ok := r.Append(nil)
			if again, err := ReadResponse(reader(string(encoded))); !ok || err != nil || !reflect.DeepEqual(r, again) {
				t.Errorf("%+v became %+v: %v, %v", r, again, ok, err)
			}
		}
	})
}

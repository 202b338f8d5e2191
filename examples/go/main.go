// A program that stores objects through the REST API, with nothing but the standard library.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"slices"
	"strings"
)

const node = "http://127.0.0.1:9080"

// call sends a request and returns the body of its answer. What is no success is an error, but for the statuses that are fine, too.
func call(method, path, body string, header http.Header, fine ...int) ([]byte, error) {
	req, err := http.NewRequest(method, node+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, header)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err // the answer broke off: what there is of it is not the object
	}
	if resp.StatusCode >= 300 && !slices.Contains(fine, resp.StatusCode) {
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	}
	return answer, nil
}

func run() error {
	// A bucket. 409: it is there already.
	if _, err := call("POST", "/buckets", `{"name": "go-example"}`, nil, http.StatusConflict); err != nil {
		return err
	}
	// An object. When the answer is there, it is on disk.
	if _, err := call("PUT", "/objects/go-example/notes/hello.txt", "Hello from Go", http.Header{"Content-Type": {"text/plain"}}); err != nil {
		return err
	}
	// A part of it.
	part, err := call("GET", "/objects/go-example/notes/hello.txt", "", http.Header{"Range": {"bytes=0-4"}})
	if err != nil {
		return err
	}
	fmt.Printf("%s\n", part)

	// What is in the bucket, a page at a time.
	page, err := call("GET", "/buckets/go-example/objects?prefix=notes/", "", nil)
	if err != nil {
		return err
	}
	var list struct {
		Objects []struct {
			Key  string
			Size int64
		}
	}
	if err := json.Unmarshal(page, &list); err != nil {
		return err
	}
	for _, o := range list.Objects {
		fmt.Println(o.Key, o.Size)
	}
	_, err = call("DELETE", "/objects/go-example/notes/hello.txt", "", nil)
	return err
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

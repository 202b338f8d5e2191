// Package dashboard embeds the web page that a node serves at /
// of its API: plain HTML, CSS and ES modules that get all their data from the REST API. See
// DESIGN.md.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package dashboard

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"sync"
	"time"
)

// Index is the page itself.
const Index = "index.html"

//go:embed static
var static embed.FS

// types are the kinds of files there are. The machine's own table may lack them, or say something else.
var types = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml",
	".txt": "text/plain; charset=utf-8"}

// policy lets the page load what is of this server, and run the files that are here: no inline script, no
// markup made of text (trusted types), no other page around it.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; media-src 'self'; connect-src 'self'; frame-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// file is one of the page's files.
type file struct {
	content []byte
	etag    string
}

var files = sync.OnceValue(func() map[string]file { return load(static) })

func load(from fs.FS) map[string]file {
	found := map[string]file{}
	names, err := fs.Glob(from, "static/*")
	for _, name := range names {
		var content []byte
		if content, err = fs.ReadFile(from, name); err != nil {
			break
		}
		sum := sha256.Sum256(content)
		found[path.Base(name)] = file{content, `"` + hex.EncodeToString(sum[:8]) + `"`}
	}
	if err != nil {
		panic("cannot read the embedded files: " + err.Error()) // the compiler put them there
	}
	return found
}

// Serve answers a request with one of the page's files; false, and nothing is written: there is none of that name.
func Serve(w http.ResponseWriter, r *http.Request, name string) bool {
	f, found := files()[name]
	if !found {
		return false
	}
	h := w.Header()
	h.Set("Content-Type", types[path.Ext(name)])
	h.Set("Etag", f.etag)
	h.Set("Cache-Control", "no-cache") // ask each time: another version of the server has other files
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin") // not none: browsers would hide the origin of changes, too
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(f.content))
	return true
}

package browser

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/png"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// given puts objects without a type into the bucket, as a mount does.
func (p *page) given(bodies map[string]string) {
	p.t.Helper()
	for key, body := range bodies {
		if _, err := p.client.Put(p.t.Context(), "photos", key, strings.NewReader(body), api.PutOptions{}); err != nil {
			p.t.Fatal(err)
		}
	}
}

// copies copies a folder: not into itself, and over nothing without a question.
func (p *page) copies() {
	p.given(map[string]string{"from/dir/a": "1", "from/dir/b": "22", "to/dir/a": "4444"})
	size := func(key string, want int64) {
		p.t.Helper()
		if o, err := p.client.Head(p.t.Context(), "photos", key, api.Conditions{}); err != nil || o.Size != want {
			p.t.Errorf("%s: %+v, %v; want %d bytes", key, o, err, want)
		}
	}
	before := len(p.said())
	p.do(show("files/photos/from/"), press("Actions for dir"), press("Copy…"), write("field-folder", "from/dir/below"), press("Copy"),
		until(`document.querySelector("dialog .problem")?.innerText.includes("into itself")`),
		write("field-folder", "to"), press("Copy"), until(`document.querySelector("dialog")?.innerText.includes("to/dir/a already exists")`))
	p.forgive(before, "status of 412")
	size("to/dir/a", 4)
	size("to/dir/b", 2)
	p.do(until(`!document.querySelector(".job")`), press("Replace"), until(`document.querySelector(".job")?.innerText.includes("1 copied")`), until(`!document.querySelector(".job")`))
	size("to/dir/a", 1)
}

// previews looks at a picture, a sound and a PDF, of which the names alone say what they are.
func (p *page) previews() {
	var picture bytes.Buffer
	if err := png.Encode(&picture, image.NewGray(image.Rect(0, 0, 37, 20))); err != nil {
		p.t.Fatal(err)
	}
	const rate = 8000
	word := func(v uint32) string { return string(binary.LittleEndian.AppendUint32(nil, v)) }
	p.given(map[string]string{
		"seen/a.png": picture.String(),
		// Two seconds of silence: PCM, one channel of 8 bits.
		"seen/b.wav": "RIFF" + word(36+2*rate) + "WAVEfmt " + word(16) + word(1|1<<16) + word(rate) + word(rate) + word(1|8<<16) + "data" + word(2*rate) + strings.Repeat("\x80", 2*rate),
		"seen/c.pdf": "%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n" +
			"3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 99 99]>>endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n",
	})
	p.do(show("files/photos/seen/"), press("a.png"), until(`document.querySelector(".preview img")?.naturalWidth === 37`),
		press("Next"), until(`document.querySelector(".preview audio")?.duration === 2`),
		press("Next"), until(`document.querySelector(".preview iframe")?.contentDocument?.contentType === "application/pdf"`), press("Close"), show("files/photos/"))
}

// The dashboard marks a symlink, and reads, copies and deletes names that are not UTF-8.
func TestEcosystemNamesFromAMount(t *testing.T) {
	p, ctx := open(t, ""), t.Context()
	p.begin()
	p.given(map[string]string{"raw/é/ok": "1"})
	dir, err := p.client.Resolve(ctx, "photos", "raw/é")
	if err != nil {
		t.Fatal(err)
	}
	sub, _, err := p.client.Make(ctx, dir.ID, "d\xff", api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
	if err != nil {
		t.Fatal(err)
	}
	const name = "\xe9💀%41\xed\xa0\x80.txt"
	if _, err := p.client.CreateWith(ctx, sub.ID, name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}, strings.NewReader("latin"), api.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := p.client.Make(ctx, dir.ID, "link", api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: "ok"}); err != nil {
		t.Fatal(err)
	}
	click := func(match string) step {
		return until(`((a) => a && (a.click(), true))([...document.querySelectorAll(".row a")].find((a) => a.innerText.` + match + `))`)
	}
	p.do(show("files/photos/raw/"), press("é"), until(`document.querySelector('.size[title="Link to ok"]')?.innerText === "symlink"`),
		click(`startsWith("d")`), click(`endsWith(".txt")`), until(`document.querySelector("pre")?.innerText === "latin"`), press("Close"),
		show("files/photos/raw/"), press("Actions for é"), press("Copy…"), write("field-folder", "raw/to"), press("Copy"),
		until(`document.querySelector(".job [role=status]")`))
	if _, err := p.client.Head(ctx, "photos", "raw/to/é/d\xff/"+name, api.Conditions{}); err != nil {
		t.Errorf("the copy: %v; the page shows %q", err, look[string](p, "document.body.innerText"))
	}
	p.do(show("files/photos/"), press("Actions for raw"), press("Delete…"), press("Delete"),
		until(`![...document.querySelectorAll(".row a")].some((a) => a.innerText === "raw")`), until(`!document.querySelector(".job")`))
	if list, err := p.client.List(ctx, "photos", api.ListOptions{Prefix: "raw/"}); err != nil || len(list.Objects) != 0 {
		t.Errorf("after the folder was deleted: %+v, %v", list, err)
	}
	if said := p.said(); len(said) > 0 {
		t.Errorf("the browser's console says: %q", said)
	}
}

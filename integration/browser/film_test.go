package browser

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// A film of a minute in Matroska's form: a picture of one point each second, and in the middle a lot that says nothing, so that it matters what is read.
const (
	filmSeconds = 60
	filmPadding = 64 << 20
)

// ebml is an element: its id, a length of eight bytes, and what is in it.
func ebml(id uint32, content ...[]byte) []byte {
	all := bytes.Join(content, nil)
	head := bytes.TrimLeft(binary.BigEndian.AppendUint32(nil, id), "\x00")
	return append(binary.BigEndian.AppendUint64(head, 1<<56|uint64(len(all))), all...)
}

func number(n int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// film makes the file. Its index (Cues) stands at the beginning, and says where each second is.
func film() []byte {
	picture := []byte("\x30\x01\x00\x9d\x01\x2a\x01\x00\x01\x00\x0e\xc0\xfe\x25\xa4\x00\x03\x70\x00\x00\x00\x00") // a key frame of VP8
	info := ebml(0x1549A966, ebml(0x2AD7B1, number(1e6)), ebml(0x4489, binary.BigEndian.AppendUint64(nil, math.Float64bits(filmSeconds*1000))), ebml(0x4D80, []byte("test")), ebml(0x5741, []byte("test")))
	track := ebml(0x1654AE6B, ebml(0xAE, ebml(0xD7, number(1)), ebml(0x73C5, number(1)), ebml(0x83, number(1)), ebml(0x86, []byte("V_VP8")), ebml(0xE0, ebml(0xB0, number(1)), ebml(0xBA, number(1)))))
	var seconds [][]byte
	for i := range filmSeconds {
		seconds = append(seconds, ebml(0x1F43B675, ebml(0xE7, number(i*1000)), ebml(0xA3, []byte{0x81, 0, 0, 0x80}, picture)))
	}
	seconds[filmSeconds/2] = append(seconds[filmSeconds/2], ebml(0xEC, make([]byte, filmPadding))...)
	index := func(at int) []byte {
		var points [][]byte
		for i, s := range seconds {
			points = append(points, ebml(0xBB, ebml(0xB3, number(i*1000)), ebml(0xB7, ebml(0xF7, number(1)), ebml(0xF1, number(at)))))
			at += len(s)
		}
		return ebml(0x1C53BB6B, points...)
	}
	begin := len(info) + len(track) + len(index(0)) // numbers have one length
	head := ebml(0x1A45DFA3, ebml(0x4286, number(1)), ebml(0x42F7, number(1)), ebml(0x42F2, number(4)), ebml(0x42F3, number(8)), ebml(0x4282, []byte("webm")), ebml(0x4287, number(2)), ebml(0x4285, number(2)))
	return append(head, ebml(0x18538067, append([][]byte{info, track, index(begin)}, seconds...)...)...)
}

// film shows one, and jumps to its end: the browser asks for the ranges that it shows, and not for what lies between them.
func (p *page) film() {
	t, whole := p.t, film()
	if _, err := p.client.Put(t.Context(), "photos", "film.webm", bytes.NewReader(whole), api.PutOptions{ContentType: "video/webm"}); err != nil {
		t.Fatal(err)
	}
	before := p.sent()
	p.do(show("files"), chromedp.WaitVisible(chromedp.CSS(".buckets a")), show("files/photos/"), press("film.webm"), until(`((v) => v?.readyState >= 2 && v.duration > 59)(document.querySelector("video"))`),
		until(`(document.querySelector("video").currentTime = 58.5, true)`), until(`((v) => !v.seeking && v.readyState >= 2 && v.currentTime === 58.5)(document.querySelector("video"))`), press("Close"))
	if sent := p.sent() - before; sent > float64(len(whole))/2 {
		t.Errorf("a look at its beginning and end took %.0f of %d bytes", sent, len(whole))
	}
}

// sent is how many bytes the server has sent to anybody, once nothing is under way.
func (p *page) sent() (sum float64) {
	p.t.Helper()
	value := regexp.MustCompile(`(?m)^(bucketdb_http_sent_bytes_total|bucketdb_http_requests_in_flight)\S* (\S+)$`)
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		req, err := http.NewRequestWithContext(p.t.Context(), "GET", p.url+"/metrics", nil)
		if err != nil {
			p.t.Fatal(err)
		}
		req.SetBasicAuth(p.root.AccessKey, p.root.SecretKey)
		answer, err := http.DefaultClient.Do(req)
		if err != nil {
			p.t.Fatal(err)
		}
		text, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != 200 {
			p.t.Fatalf("%s, %v", answer.Status, err)
		}
		of := map[string]float64{}
		for _, m := range value.FindAllStringSubmatch(string(text), -1) {
			n, err := strconv.ParseFloat(m[2], 64)
			if err != nil {
				p.t.Fatal(err)
			}
			of[m[1]] += n
		}
		if of["bucketdb_http_requests_in_flight"] <= 1 { // this one
			return of["bucketdb_http_sent_bytes_total"]
		}
		if time.Now().After(deadline) {
			p.t.Fatalf("%v", of)
		}
	}
}

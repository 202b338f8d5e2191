package rest

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func FuzzTokenHeaders(f *testing.F) {
	f.Add("00000000000000000000000000000001", "7", "3", "1")
	f.Add("x", "", "", "")
	f.Fuzz(func(t *testing.T, id, seq, ack, retry string) {
		tok, err := ParseToken(http.Header{api.HeaderSession: {id}, api.HeaderSeq: {seq}, api.HeaderAck: {ack}, api.HeaderRetry: {retry}})
		if err == nil && id != "" && (tok.Seq == 0 || tok.Session.IsZero() || tok.Ack >= tok.Seq) {
			t.Fatalf("%+v", tok)
		}
	})
}

func TestBodyErrors(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		in   error
		want object.Kind
	}{{io.ErrUnexpectedEOF, object.KindIncomplete}, {errors.New("reset"), object.KindIncomplete}, {object.Errorf(object.KindDigest, "x"), object.KindDigest}} {
		if got := object.KindOf(bodyError(tc.in, time.Second)); got != tc.want {
			t.Errorf("%v: %v, want %v", tc.in, got, tc.want)
		}
	}
	if bodyError(io.EOF, 0) != io.EOF {
		t.Error("the end is not an error")
	}
}

func TestBodyLimit(t *testing.T) {
	t.Parallel()
	b := &body{r: bytes.NewReader(make([]byte, 11)), rc: http.NewResponseController(nil), idle: time.Hour, limit: 10, max: 10, armed: time.Now()}
	b.rc = http.NewResponseController(discardResponse{})
	if _, err := io.ReadAll(b); !object.IsKind(err, object.KindTooLarge) {
		t.Errorf("%v", err)
	}
}

// discardResponse is a response without a connection.
type discardResponse struct{}

func (discardResponse) Header() http.Header         { return http.Header{} }
func (discardResponse) Write(b []byte) (int, error) { return len(b), nil }
func (discardResponse) WriteHeader(int)             {}

// Strangers write no more than a few KiB into the audit log with each request.
func TestAuditedTextIsBounded(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	x := &IO{Audit: slog.NewJSONHandler(&log, nil)}
	c, _ := gin.CreateTestContext(httptest.NewRecorder())
	c.Request = httptest.NewRequest(strings.Repeat("M", 1<<20), "/"+strings.Repeat("p", 1<<20), nil)
	if err := x.WriteAudit(c, "id", nil); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), `"path":"/ppp`) || log.Len() > 3*maxAudited {
		t.Errorf("%d bytes: %.200s", log.Len(), log.String())
	}
}

func TestHintAtTheSnapshotLimitIsNotAboutTheQuota(t *testing.T) {
	t.Parallel()
	limit := object.Errorf(object.KindQuota, "the undo snapshot failed: %w", replication.ErrSnapshotLimit)
	if hint := ProblemOf(object.WithOp(limit, "restore snapshot", "assets", ""), "").Hint; !strings.HasPrefix(hint, "delete snapshots") {
		t.Errorf("at the limit, the hint is %q", hint)
	}
	if hint := ProblemOf(object.Errorf(object.KindQuota, "full"), "").Hint; !strings.Contains(hint, "quota") {
		t.Errorf("in a full bucket, the hint is %q", hint)
	}
}

package client

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestChangesRaiseACtimeFromAClockThatIsAhead(t *testing.T) {
	c, ctime := newClient(t, &stub{}), time.Now().Add(time.Hour).UnixNano()
	h := c.reader.Open(&object.Inode{ID: 42, Version: 1, Change: 1, Size: 100, Ctime: ctime}, nil, true)
	expectRaised := func(call string, err error) {
		before := ctime
		if ctime = h.File.View().Ctime; err != nil || ctime <= before {
			t.Errorf("%s moved the ctime by %d ns: %v", call, ctime-before, err)
		}
	}
	for range 2 {
		_, err := c.Write(t.Context(), h, content.Write{Data: []byte("x")})
		expectRaised("write", err)
		_, err = c.Writer.SetAttr(t.Context(), h.File, api.SetAttr{Mode: new(uint32(0o600))}, true)
		expectRaised("fchmod", err)
	}
}

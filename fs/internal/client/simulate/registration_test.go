package simulate

import (
	"errors"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// endUnnoticed has the cluster register a mount's session without the mount's knowledge, as when the
// response is lost. It returns once the session has ended for want of renewals.
func endUnnoticed(t *testing.T, p *program) {
	period, err := p.api.OpenLease(t.Context())
	must(t, err)
	time.Sleep(period + 10*time.Second)
}

func TestMountLeavesASessionThatHasEndedUnnoticed(t *testing.T) {
	need.Long(t)
	withRivals(t, func(t *testing.T, r *rivals) {
		p := r.other // it has asked for no lock
		h := p.createOpen(t, r.at("written"))
		defer p.core.Release(h)
		must(t, p.core.SyncAll(t.Context()))

		for _, data := range []string{"one", "two"} {
			session := p.api.Session()
			endUnnoticed(t, p)
			_, err := p.core.Write(t.Context(), h, content.Write{Append: true, Data: []byte(data)})
			must(t, errors.Join(err, p.core.Close(t.Context(), p, h, owner), p.core.SyncAll(t.Context())))
			if p.api.Session() == session {
				t.Fatal("the session has not ended")
			}
		}

		endUnnoticed(t, p)
		for _, name := range []string{"first", "second"} { // the first may find the session ended
			p.create(r.at(name), func(d descriptor) { d.write(name, true) })
		}
		must(t, p.core.SyncAll(t.Context()))
		r.expectContent(map[string]string{"written": "onetwo", "second": "second"})
	})
}

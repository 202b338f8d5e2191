package simulate

import (
	"errors"
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
)

// endUnnoticed has the cluster register a mount's session without the mount's knowledge, as when the
// response is lost, and then end it, as it would after a day without renewals. It repeats a change until
// the mount has begun another session.
func endUnnoticed(t *testing.T, p *program, change func()) {
	session := p.api.Session()
	_, err := p.api.OpenLease(t.Context())
	must(t, errors.Join(err, p.api.CloseLease(t.Context())))
	simcluster.Eventually(t, "the next session", func() error {
		if change(); p.api.Session() == session {
			return errors.New("the mount keeps its session")
		}
		return nil
	})
}

func TestMountLeavesASessionThatHasEndedUnnoticed(t *testing.T) {
	need.Long(t)
	withRivals(t, func(t *testing.T, r *rivals) {
		p := r.other // it has asked for no lock
		h := p.createOpen(t, r.at("written"))
		defer p.core.Release(h)
		must(t, p.core.SyncAll(t.Context()))

		var appended string
		endUnnoticed(t, p, func() { // no flush fails, and none is applied twice
			data := fmt.Sprint(len(appended) % 10)
			appended += data
			_, err := p.core.Write(t.Context(), h, content.Write{Append: true, Data: []byte(data)})
			must(t, errors.Join(err, p.core.Sync(t.Context(), p, h)))
		})
		endUnnoticed(t, p, func() { // the call that meets the refusal may fail
			p.create(r.at("scratch"), func(d descriptor) { d.write("scratch", true) })
			p.unlink(r.at("scratch"))
		})
		p.create(r.at("later"), func(d descriptor) { d.write("later", true) })
		must(t, p.core.SyncAll(t.Context()))
		r.expectContent(map[string]string{"written": appended, "later": "later"})
	})
}

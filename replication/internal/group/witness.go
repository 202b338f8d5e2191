package group

import (
	"context"
	"errors"
	"io"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrSoleVoter is why a replica cannot be opened as a witness: no other could lead its group.
var ErrSoleVoter = errors.New("the replica is the only voter of its group")

// ErrStateLost is why a replica with an intact log cannot be opened with its machine.
var ErrStateLost = errors.New("the metadata was lost or replaced")

var errWitness = errors.New("the replica is a witness, which has a log but no state")

// noState is the machine of a witness.
type noState struct{}

func (noState) Apply(entries []Entry) ([]any, error)     { return make([]any, len(entries)), nil }
func (noState) Applied() uint64                          { return 0 }
func (noState) Durable() uint64                          { return 0 }
func (noState) Image() (*Image, error)                   { return nil, errWitness }
func (noState) Restore(context.Context, io.Reader) error { return errWitness }

// openWitness starts Raft on the log alone. See "Witnesses" in DESIGN.md.
func (g *Group) openWitness() error {
	snap, err := stored(g.cfg.Log)
	if err == nil {
		err = g.start(snap)
	}
	if err != nil {
		return err
	}
	if g.sole() { // it would elect itself without a request that the link could refuse
		return errors.Join(&object.Error{Kind: object.KindUnavailable, Err: ErrSoleVoter}, g.Close())
	}
	if g.cfg.Transport != nil {
		g.background.Go(g.pump)
	}
	return nil
}

// skipTo is a witness's way to install a snapshot: its log continues after the snapshot's index. All
// entries up to there are committed. The record keeps the replica from being opened on its old state.
func (g *Group) skipTo(snap snapshotRecord) error {
	snap.state = snap.index
	return g.replace(snap, restoring{file: imageFile(g.cfg.ID, snap.index)})
}

package control

import (
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keyFloor → Floor. There is none until somebody needs one.
const keyFloor = 'F'

// Floor is a version of the protocol that every member speaks, now and from now on: the logs of partitions may have entries
// that a node of before would refuse while others apply them. As a command it raises that; since version 7.
type Floor struct {
	Version uint64 `cbor:"1,keyasint"`
}

// Has reports whether the cluster may use a feature.
func (f Floor) Has(feature formats.Feature) bool { return feature.In(f.Version) }

func (s *change) floor() (f Floor) {
	b, some, err := s.txn.Get([]byte{keyFloor})
	if err == nil && some {
		err = decode("floor", b, &f)
	}
	if err != nil {
		s.err = err
	}
	return f
}

func (s *change) raiseFloor(c *Floor) *Result {
	if n := olderThan(s.nodes(), c.Version); n != nil {
		return failf(object.KindVersion, "node %s does not support protocol version %d: upgrade it first", n.ID, c.Version)
	}
	if s.floor().Version < c.Version {
		s.store([]byte{keyFloor}, c)
		s.bump() // who has an older map does not know it
	}
	return done()
}

// knowsAll refuses a node of a release that does not know something that the cluster has.
func (s *change) knowsAll(id NodeID, v Versions) *Result {
	for _, knows := range []func(NodeID, Versions) *Result{s.knowsUsers, s.knowsVersions, s.knowsEncryption, s.knowsWebhooks} {
		if bad := knows(id, v); bad != nil {
			return bad
		}
	}
	if f := s.floor(); v.Max < f.Version {
		return failf(object.KindVersion, "node %s supports protocol versions up to %d, but this cluster has used version %d: upgrade it", id, v.Max, f.Version)
	}
	return nil
}

// AllSpeak reports whether every member speaks a version of the protocol.
func (s *State) AllSpeak(version uint64) bool {
	list := make([]*Node, len(s.Nodes))
	for i := range s.Nodes {
		list[i] = &s.Nodes[i]
	}
	return olderThan(list, version) == nil
}

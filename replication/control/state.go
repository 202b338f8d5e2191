package control

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Keys in partition 0's range; namespace uses none of these first bytes.
const (
	keyNode     = 'N' // node id → Node
	keyMap      = 'M' // see below
	keySettings = 'Z' // → Settings
	keyAccess   = 'A' // see below

	mapHeader    = 'h' // → Header
	mapTarget    = 't' // → Target
	mapPartition = 'p' // partition(2) → Partition
	mapLayout    = 'l' // width(1) → Layout

	accessUsers = 'g' // → usersRecord
	accessUser  = 'u' // name → User
	accessKey   = 'k' // id of an access key → name of its user

	accessProvider = 'p' // name → Provider
	accessRevoked  = 'r' // user's name → Revocation
	accessSecret   = 's' // → Users.SessionSecret

	accessLimits    = 'l' // user's name, or AllUsers → UserLimits
	accessCreations = 'c' // hash of a user's name(1) → Creations

	accessRemoved    = 'x' // fingerprint of an access key → Removal
	accessInvitation = 'i' // its ID → Invitation
)

func nodeKey(id NodeID) []byte { return append([]byte{keyNode}, id...) }
func headerKey() []byte        { return []byte{keyMap, mapHeader} }
func targetKey() []byte        { return []byte{keyMap, mapTarget} }
func settingsKey() []byte      { return []byte{keySettings} }
func usersKey() []byte         { return []byte{keyAccess, accessUsers} }
func userKey(name string) []byte {
	return append([]byte{keyAccess, accessUser}, name...)
}
func accessKeyKey(id string) []byte {
	return append([]byte{keyAccess, accessKey}, id...)
}
func layoutKey(width int) []byte {
	return []byte{keyMap, mapLayout, byte(width)}
}
func partitionKey(p object.PartitionID) []byte {
	return binary.BigEndian.AppendUint16([]byte{keyMap, mapPartition}, uint16(p))
}

// Reader is what is read from: a meta.Snapshot, a meta.Txn, a remote view. See meta.Reader.
type Reader interface {
	Get(key []byte) (value []byte, found bool, err error)
	Ascend(start, end []byte, fn func(key, value []byte) (bool, error)) error
}

// State is the whole control state, decoded. Treat it as a value: Next and its
// other readers do not change it.
type State struct {
	Header
	Settings   Settings
	Nodes      []Node      // sorted by id, removed ones among them
	Partitions []Partition // by number: 0 is the control group
	Target     Target
	Layouts    []*Layout        // sorted by width
	Quotas     []Quota          // sorted by bucket
	Versioned  []*Versioning    // likewise
	Encrypted  []*Encryption    // likewise
	Webhooks   []*Webhook       // likewise
	ReadOnly   []ReadOnlyBucket // likewise
	Floor      Floor
}

// Node returns the record of a node, or nil.
func (s *State) Node(id NodeID) *Node {
	i, found := slices.BinarySearchFunc(s.Nodes, id, func(n Node, id NodeID) int { return strings.Compare(string(n.ID), string(id)) })
	if !found {
		return nil
	}
	return &s.Nodes[i]
}

// Irreplaceable reports whether nobody but a replica may have what its partition
// acknowledged: it may vote, and no other that may is left on a node that is there. It is
// never to be recorded as lost: the cluster would make an empty one in its place, or none.
func (s *State) Irreplaceable(p object.PartitionID, id ReplicaID) bool {
	if int(p) >= len(s.Partitions) || s.IsForming(p) {
		return false
	}
	counts := false
	for i := range s.Partitions[p].Replicas {
		r := &s.Partitions[p].Replicas[i]
		switch {
		case r.Lost || !r.mayVote():
		case r.ID == id:
			counts = true
		case s.Node(r.ID.Node).here():
			return false
		}
	}
	return counts
}

// Layout returns the layout of a width, or nil: no bucket has used it yet.
func (s *State) Layout(width int) *Layout {
	for _, l := range s.Layouts {
		if l.Width == width {
			return l
		}
	}
	return nil
}

// Replicas lists the replicas of a partition in order of preference: first those
// that the plan wants, in its order.
func (s *State) Replicas(p object.PartitionID) []Replica {
	if int(p) >= len(s.Partitions) {
		return nil
	}
	want := s.Target.Of(p)
	rank := func(r Replica) int {
		if i := slices.Index(want, r.ID.Node); i >= 0 {
			return i
		}
		return len(want)
	}
	list := slices.Clone(s.Partitions[p].Replicas)
	slices.SortStableFunc(list, func(a, b Replica) int { return rank(a) - rank(b) })
	return list
}

// Layouts remembers decoded layouts by their records, for who loads the state again and again: they
// are nearly all of it, and change seldom. It is safe for concurrent use; nil remembers nothing.
type Layouts struct {
	mu   sync.Mutex
	last map[string]remembered // by key
}

type remembered struct {
	record []byte
	layout *Layout
}

func (m *Layouts) decode(key string, record []byte) (*Layout, error) {
	if m == nil {
		return decodeLayout(record)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if last, ok := m.last[key]; ok && bytes.Equal(last.record, record) {
		return last.layout, nil
	}
	l, err := decodeLayout(record)
	if err != nil {
		return nil, err
	}
	if m.last == nil {
		m.last = map[string]remembered{}
	}
	m.last[key] = remembered{record, l}
	return l, nil
}

// Load reads the state. KindNotFound: no cluster was ever bootstrapped here. States that are loaded with the
// same Layouts share them.
func Load(r Reader, known *Layouts) (*State, error) {
	s := &State{}
	read := func(key []byte, into func([]byte) error) error {
		b, found, err := r.Get(key)
		if err == nil && !found {
			err = object.Errorf(object.KindNotFound, "there is no cluster yet: bootstrap one, or join one")
		}
		if err != nil {
			return err
		}
		return into(b)
	}
	for _, part := range []struct {
		key  []byte
		into func([]byte) error
	}{
		{headerKey(), func(b []byte) error { return keep(&s.Header)(decodeHeader(b)) }},
		{settingsKey(), func(b []byte) error { return keep(&s.Settings)(decodeSettings(b)) }},
		{targetKey(), func(b []byte) error { return keep(&s.Target)(decodeTarget(b)) }},
	} {
		if err := read(part.key, part.into); err != nil {
			return nil, err
		}
	}
	return s, s.loadLists(r, known)
}

// loadLists reads nodes, partitions and layouts.
func (s *State) loadLists(r Reader, known *Layouts) error {
	scan := func(prefix []byte, add func(rest, value []byte) error) error {
		end := slices.Clone(prefix)
		end[len(end)-1]++
		return r.Ascend(prefix, end, func(k, v []byte) (bool, error) { return true, add(k[len(prefix):], slices.Clone(v)) })
	}
	if err := scan([]byte{keyNode}, func(id, v []byte) error {
		n, err := decodeNode(NodeID(id), v)
		if err == nil {
			s.Nodes = append(s.Nodes, *n)
		}
		return err
	}); err != nil {
		return err
	}
	if err := scan([]byte{keyMap, mapPartition}, func(id, v []byte) error {
		if len(id) != 2 || int(binary.BigEndian.Uint16(id)) != len(s.Partitions) {
			return damaged("map", "partition %x after %d", id, len(s.Partitions))
		}
		p, err := decodePartition(object.PartitionID(len(s.Partitions)), v)
		if err == nil {
			s.Partitions = append(s.Partitions, *p)
		}
		return err
	}); err != nil {
		return err
	}
	if len(s.Partitions) != 1+s.Header.Partitions {
		return damaged("map", "%d partitions of %d", len(s.Partitions)-1, s.Header.Partitions)
	}
	if err := scan([]byte{keyMap, mapLayout}, func(width, v []byte) error {
		l, err := known.decode(string(width), v)
		if err == nil {
			s.Layouts = append(s.Layouts, l)
		}
		return err
	}); err != nil {
		return err
	}
	if err := scan([]byte{keyQuota}, func(bucket, v []byte) error {
		q, err := decodeQuota(bucket, v)
		s.Quotas = append(s.Quotas, q)
		return err
	}); err != nil {
		return err
	}
	if err := scan([]byte{keyVersions}, func(bucket, b []byte) error {
		v, err := decodeVersioning(bucket, b)
		s.Versioned = append(s.Versioned, v)
		return err
	}); err != nil {
		return err
	}
	if err := scan([]byte{keyEncryption}, func(bucket, b []byte) error {
		e, err := decodeEncryption(bucket, b)
		s.Encrypted = append(s.Encrypted, e)
		return err
	}); err != nil {
		return err
	}
	if err := scan([]byte{keyReadOnly}, func(bucket, b []byte) error {
		r, err := decodeReadOnly(bucket, b)
		s.ReadOnly = append(s.ReadOnly, r)
		return err
	}); err != nil {
		return err
	}
	if err := scan([]byte{keyFloor}, func(_, b []byte) error { return decode("floor", b, &s.Floor) }); err != nil {
		return err
	}
	return scan([]byte{keyWebhook}, func(bucket, b []byte) error {
		h, err := decodeWebhook(bucket, b)
		s.Webhooks = append(s.Webhooks, h)
		return err
	})
}

// keep stores what a decoder gave.
func keep[T any](into *T) func(*T, error) error {
	return func(v *T, err error) error {
		if err == nil {
			*into = *v
		}
		return err
	}
}

package placement

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Plan returns the map that suits the nodes: rf replicas of every partition (or
// as many as there are nodes), none twice on a node. What holds of it:
//
//   - Every node has its fair share of the replicas by weight, rounded down or
//     up. A fair share never exceeds one replica of each partition, nor makes a
//     zone exceed its part; what is cut off goes to the others by weight.
//   - No two replicas of a partition are in one zone while there are rf zones
//     with nodes that take data. With fewer, no zone has more than it must.
//   - Among all maps of which that is true, none moves fewer replicas.
//   - A node is the preferred leader of its replicas / rf partitions, rounded
//     down or up; leaders change only for that.
//   - Nodes of weight 0 hold nothing, unless fewer than rf others are left: then
//     they keep what no other node can take. Nodes of today's map that are not among nodes are lost.
//
// Plan of its own result changes nothing, and then the epoch stays; otherwise it
// is today's plus one. today comes from NewMap or Plan, or lies between two of
// its results (Map.Apply). Nonsense in nodes, rf or today is KindInvalid.
//
// Bounds tell the algorithm apart from consistent hashing with bounded loads
// (Mirrokni, Thorup, Zadimoghaddam, 2016): lists go to their best loved node
// with room, but since the map is stored and not computed by each reader, the
// bound can be exact. Time: 0.1 to 0.3 s for 4096 partitions on 50 nodes.
func Plan(nodes []Node, rf int, today *Map) (*Map, error) {
	if rf < 1 || rf > MaxReplicas {
		return nil, object.Errorf(object.KindInvalid, "a replication factor of %d is not supported: choose 1 to %d", rf, MaxReplicas)
	}
	if err := checkLists(today.Partitions, MaxPartitions, MaxReplicas); err != nil {
		return nil, err
	}
	p, err := newPool(nodes)
	if err != nil {
		return nil, err
	}
	choices, err := p.arrange(rf, today.Partitions)
	if err != nil {
		return nil, err
	}
	tomorrow := &Map{Epoch: today.Epoch, RF: rf, Partitions: make([][]NodeID, len(choices))}
	for i, c := range choices {
		tomorrow.Partitions[i] = slices.Concat(c.kept, c.added)
	}
	if err := p.lead(tomorrow.Partitions, today.Partitions); err != nil {
		return nil, err
	}
	if rf != today.RF || !slices.EqualFunc(tomorrow.Partitions, today.Partitions, slices.Equal[[]NodeID]) {
		tomorrow.Epoch++
	}
	return tomorrow, nil
}

// lead puts the preferred leader of every list first: a live node, today's
// leader where balance allows. It is a flow too: list → one of its nodes.
func (p *pool) lead(lists, today [][]NodeID) error {
	if len(p.live) == 0 {
		return nil
	}
	f := newNetwork(2 + len(p.live) + len(lists))
	load, each := make([]int, len(p.live)), 0
	arcs := make([][]int, len(lists))
	for _, i := range p.shuffled(len(lists)) {
		vertex := 2 + len(p.live) + i
		f.connect(source, vertex, 1, 0)
		arcs[i] = make([]int, len(lists[i]))
		each = 0
		for k, id := range lists[i] {
			arcs[i][k] = -1
			if n, live := p.index[id]; live {
				arcs[i][k] = f.connect(vertex, 2+n, 1, costUnless(len(today[i]) > 0 && today[i][0] == id))
				load[n]++
				each++
			}
		}
	}
	quotas := make([]quota, len(load))
	for n, have := range load {
		quotas[n] = quota{have / each, (have + each - 1) / each} // every list has as many live nodes
	}
	p.toSink(f, quotas)
	if sent := f.run(len(lists)); sent != len(lists) {
		return object.Errorf(object.KindInternal, "the plan found leaders for %d of %d partitions: this is a bug in the planner; please report it with the list of nodes", sent, len(lists))
	}
	for i, list := range lists {
		k := slices.IndexFunc(arcs[i], func(a int) bool { return a >= 0 && f.carries(a) > 0 })
		leader := list[k]
		copy(list[1:k+1], list[:k])
		list[0] = leader
	}
	return nil
}

package types

// Fault is a node that half works, or a link between two nodes that both work.
type Fault struct {
	Node  string
	Peer  string // the other end of a link, or ""
	Cause string // what is wrong, and what to check
}

// String describes the fault to an operator.
func (f Fault) String() string {
	if f.Peer != "" {
		return "the link between " + f.Node + " and " + f.Peer + " is faulty: " + f.Cause
	}
	return "node " + f.Node + " is faulty: " + f.Cause
}

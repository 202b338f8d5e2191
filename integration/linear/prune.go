package linear

import (
	"slices"

	"github.com/anishathalye/porcupine"
)

// progress is the state of a pruned search.
type progress struct {
	names names
	done  string // a byte for each operation: 1 once it is linearized
}

// pruned returns a model and a history that have the same verdict as a group of names, but whose
// search tries only the orders of the writes.
//
// Before porcupine revises the order of two writes, it tries every subset of the reads that overlap
// them. An operation that changes nothing loses no linearization by going first whenever it may, so
// this model allows no other step then. A step takes time in proportion to the history's length.
func pruned(ops []porcupine.Operation) (porcupine.Model, []porcupine.Operation) {
	numbered := slices.Clone(ops)
	for i := range numbered {
		numbered[i].Input = i
	}
	plain := ofNames()
	return porcupine.Model{
		Init: func() any { return progress{done: string(make([]byte, len(ops)))} },
		Step: func(state, in, out any) (bool, any) {
			p, i := state.(progress), in.(int)
			ok, next := stepNames(p.names, ops[i].Input.(Input), out.(Output))
			if !ok {
				return false, p
			}
			if read := p.readyRead(ops); read >= 0 && read != i {
				return false, p
			}
			return true, progress{next, p.done[:i] + "\x01" + p.done[i+1:]}
		},
		DescribeOperation: func(in, out any) string { return describe(ops[in.(int)].Input, out) },
		DescribeState:     func(state any) string { return plain.DescribeState(state.(progress).names) },
	}, numbered
}

// readyRead returns the first operation that changes nothing and can be linearized next, or -1.
func (p progress) readyRead(ops []porcupine.Operation) int {
	firstReturn := int64(never)
	for i, op := range ops {
		if p.done[i] == 0 {
			firstReturn = min(firstReturn, op.Return)
		}
	}
	for i, op := range ops {
		if p.done[i] != 0 || op.Call > firstReturn {
			continue
		}
		in, out := op.Input.(Input), op.Output.(Output)
		if in.Verb == Get || in.Verb == List || out.Result == Missing || out.Result == Refused {
			if ok, _ := stepNames(p.names, in, out); ok {
				return i
			}
		}
	}
	return -1
}

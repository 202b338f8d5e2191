package journal

// Tx is a change of several records, of which a crash leaves all or nothing. It needs no lock until Commit,
// and can be used again after that. It is not safe for concurrent use.
type Tx struct {
	Journal *Journal // may be nil

	encoder codec
	writes  []write
}

// write replaces a record by the next value in the encoder, or removes it if kind is 0.
type write struct {
	record *Record
	kind   kind
	length int
}

// maxIdleBytes bounds the memory that a Tx keeps after Commit.
const maxIdleBytes = 1 << 10

// Put stores a value in place of r's.
func (tx *Tx) Put(r *Record, v Value) {
	if tx.Journal != nil {
		before := len(tx.encoder.data)
		v.fields(&tx.encoder)
		tx.writes = append(tx.writes, write{r, v.kind(), len(tx.encoder.data) - before})
	}
}

// Remove removes r's value, if it has one.
func (tx *Tx) Remove(r *Record) {
	if tx.Journal != nil {
		tx.writes = append(tx.writes, write{record: r})
	}
}

// Commit makes the changes, in order.
func (tx *Tx) Commit() {
	if len(tx.writes) == 0 {
		return
	}
	tx.Journal.mu.Lock()
	defer tx.Journal.mu.Unlock()
	if tx.Journal.commit(tx); cap(tx.encoder.data) > maxIdleBytes || cap(tx.writes) > maxIdleBytes/unit {
		tx.encoder.data, tx.writes = nil, nil
	}
}

// commit marks the cells that come and go, stores the new digest, and only then removes the marks. So a
// successor can tell by the digest whether they count. The caller holds mu.
func (j *Journal) commit(tx *Tx) {
	digest, values := j.word(wordDigest).Load(), tx.encoder.data
	for _, w := range tx.writes {
		if !j.IsSealed() {
			digest += j.stage(w, values[:w.length])
		}
		values = values[w.length:]
	}
	clear(tx.writes)
	if tx.writes, tx.encoder.data = tx.writes[:0], tx.encoder.data[:0]; j.IsSealed() || len(j.staged) == 0 {
		return
	}
	j.word(wordDigest).Store(digest)
	for _, r := range j.staged {
		j.settle(r, removing)
	}
	j.staged = j.staged[:0]
	if j.AfterCommit != nil {
		j.AfterCommit()
	}
}

// stage marks the cells of a write, and returns what that adds to the digest.
func (j *Journal) stage(w write, value []byte) (change uint32) {
	old, next := *w.record, Record(0)
	if w.kind != 0 {
		label := uint32(w.kind)<<lengthBits | uint32(len(value))
		var err error
		if next, change, err = j.fill(label, value, adding); err != nil {
			j.giveUp(err)
			return 0
		}
		j.label(next).Store(label)
		j.staged = append(j.staged, next)
	}
	if *w.record = next; old == 0 {
		return change
	}
	t := j.trailer(old)
	if change -= t.sum(); *t.state() == adding { // by an earlier write of this Tx
		j.release(old)
	} else {
		*t.state(), j.staged = removing, append(j.staged, old)
	}
	return change
}

// settle frees a cell that has one state, and otherwise keeps it. It reports whether that has a value.
func (j *Journal) settle(r Record, dropped byte) bool {
	if j.label(r).Load() == 0 {
		return false
	}
	state := j.trailer(r).state()
	if *state == dropped {
		j.release(r)
		return false
	}
	*state = kept
	return true
}

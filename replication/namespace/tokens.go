package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Refusals returns what this partition refuses of clients' retries: the tokens that are fenced or
// have a result, and the sessions that have ended. A token with a result gets the lowest fence, which
// keeps out the first attempt and yields to every retry.
func (v *View) Refusals() (fences []Token, ended []object.ClientID, err error) {
	acks := map[object.ClientID]uint64{}
	err = v.snap.Ascend([]byte{keySession}, []byte{keySession + 1}, func(k, b []byte) (bool, error) {
		var r sessionRec
		err := codec.dec.Unmarshal(b, &r)
		if acks[object.ClientID(k[1:17])] = r.Ack; r.Ended {
			ended = append(ended, object.ClientID(k[1:17]))
		}
		return true, err
	})
	if err != nil {
		return nil, nil, err
	}
	err = v.snap.Ascend([]byte{keyResult}, []byte{keyResult + 1}, func(k, b []byte) (bool, error) {
		var r Result
		err := codec.dec.Unmarshal(b, &r)
		t := Token{Session: object.ClientID(k[1:17]), Seq: binary.BigEndian.Uint64(k[17:]), Fence: r.Fence}
		if t.Ack = acks[t.Session]; len(t.Fence) == 0 {
			t.Fence = []byte{0}
		}
		fences = append(fences, t)
		return true, err
	})
	return fences, ended, err
}

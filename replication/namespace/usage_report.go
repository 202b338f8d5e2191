package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// AllHoldings returns the Holdings of every bucket in this partition, and the bytes that their cuts
// retain here, by root directory.
func (v *View) AllHoldings() (holdings map[object.InodeID]Holdings, retained map[object.InodeID]int64, err error) {
	holdings, retained = map[object.InodeID]Holdings{}, map[object.InodeID]int64{}
	err = eachRecord(v.snap, []byte{keyUsage}, func(k []byte, h *Holdings) bool {
		holdings[object.InodeID(binary.BigEndian.Uint64(k[1:]))] = *h
		return true
	})
	if err != nil {
		return nil, nil, err
	}
	return holdings, retained, eachRecord(v.snap, []byte{keyCut}, func(k []byte, cut *cutRec) bool {
		retained[refOfKey(k).Bucket] += cut.Bytes
		return true
	})
}

package wire

import (
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// InodeIDs parses a list of up to most IDs, which are separated by commas. It may be empty.
func InodeIDs(list string, most int) (inos []object.InodeID, _ error) {
	if list == "" {
		return nil, nil
	} else if n := strings.Count(list, ",") + 1; n > most {
		return nil, object.Errorf(object.KindInvalid, "the request names %d inodes; up to %d are allowed", n, most)
	}
	for id := range strings.SplitSeq(list, ",") {
		ino, err := object.ParseInodeID(id)
		if err != nil {
			return nil, err
		}
		inos = append(inos, ino)
	}
	return inos, nil
}

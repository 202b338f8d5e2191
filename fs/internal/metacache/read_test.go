package metacache

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestListingOfNamesHasNoAttributes(t *testing.T) {
	c, _ := newTree(t, 1<<20, 1, func(_, _ int) (string, *object.Inode) {
		return "f", &object.Inode{ID: object.NewInodeID(1, 9, 1), Type: object.TypeRegular, Nlink: 1}
	})
	for _, listing := range []string{"cold", "warm"} {
		if page, err := c.ReadDir(t.Context(), dirID(0), "", pageSize, false); err != nil || page.Entries[0].Attr != nil {
			t.Errorf("%s: %+v, %v", listing, page, err)
		}
	}
}

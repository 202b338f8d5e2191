package fs

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestPermitsFollowsAnACL(t *testing.T) {
	list := object.ACL{{Tag: object.ACLUserObj, Perm: 4}, {Tag: object.ACLUser, Perm: 6, ID: 2}, {Tag: object.ACLUser, ID: 3},
		{Tag: object.ACLGroupObj, Perm: 4}, {Tag: object.ACLGroup, Perm: 7, ID: 20}, {Tag: object.ACLMask, Perm: 6}, {Tag: object.ACLOther, Perm: 7}}
	n := &object.Inode{UID: 1, GID: 10, Mode: 0o467, Xattrs: map[string][]byte{object.XattrACL: list.Encode()}}
	for name, c := range map[string]struct {
		uid    uint32
		groups []uint32
		want   uint32
		may    bool
	}{
		"the owner":           {1, []uint32{20}, 2, false},
		"a named user":        {2, nil, 6, true},
		"an excluded user":    {3, []uint32{20}, 4, false},
		"the owning group":    {4, []uint32{10}, 2, false},
		"one of two groups":   {4, []uint32{10, 20}, 2, true},
		"beyond the mask":     {4, []uint32{20}, 1, false},
		"any other, unmasked": {4, []uint32{30}, 7, true},
	} {
		if got := new(Options).permits(n, c.uid, c.groups, c.want); got != c.may {
			t.Errorf("%s: %v, want %v", name, got, c.may)
		}
	}
}

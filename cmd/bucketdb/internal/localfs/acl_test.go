package localfs

import (
	"io/fs"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestNarrowModeAllowsNobodyMoreThanTheACL(t *testing.T) {
	for _, c := range []struct {
		name            string
		mode, want      fs.FileMode
		group, tag, own uint16 // the owning group's permissions; the named entry's tag and permissions
	}{
		{"shared with a user", 0o660, 0o600, 0, object.ACLUser, 6},
		{"public, and writable by a user", 0o664, 0o644, 4, object.ACLUser, 6},
		{"closed to a user", 0o644, 0o600, 4, object.ACLUser, 0},
		{"closed to a group", 0o644, 0o640, 4, object.ACLGroup, 0},
		{"masked", 0o640, 0o640, 6, object.ACLGroup, 6},
	} {
		list := object.ACL{{Tag: object.ACLUserObj}, {Tag: object.ACLUser, Perm: c.own}, {Tag: object.ACLGroupObj, Perm: c.group}, {Tag: object.ACLMask}, {Tag: object.ACLOther}}
		if c.tag == object.ACLGroup {
			list[1], list[2] = list[2], object.ACLEntry{Tag: c.tag, Perm: c.own}
		}
		acls := ACLs{Access: string(list.WithMode(uint32(c.mode)).Encode())}
		if got := acls.Narrow(c.mode); got != c.want {
			t.Errorf("%s: %o, want %o", c.name, got, c.want)
		}
	}
}

package localfs

import (
	"io/fs"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestAnotherGroupGetsOnlyWhatOthersHave(t *testing.T) {
	for mode, want := range map[fs.FileMode]fs.FileMode{0o640: 0o600, 0o604: 0o600, 0o751: 0o711, 0o644: 0o644, 0o664: 0o664 &^ (umask & 0o020)} {
		if got, _ := (ACLs{}).ForOtherGroup(mode); got != want {
			t.Errorf("%o becomes %o, want %o", mode, got, want)
		}
	}
	withGroup := func(perm uint16) ACLs {
		return ACLs{Access: string(object.ACL{{Tag: object.ACLUserObj, Perm: 6}, {Tag: object.ACLUser, Perm: 6, ID: 7},
			{Tag: object.ACLGroupObj, Perm: perm}, {Tag: object.ACLMask, Perm: 6}, {Tag: object.ACLOther}}.Encode())}
	}
	if mode, acls := withGroup(4).ForOtherGroup(0o660); mode != 0o660 || acls != withGroup(0) {
		t.Errorf("a file with an ACL gets the mode %o and %q", mode, acls.Access)
	}
}

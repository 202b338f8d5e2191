package simulate

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Events that arrive while a listing is in use void only the entries that they name.
func TestListingOfABusyDirectoryKeepsItsAttributes(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		ctx := t.Context()
		create := func(name string) object.InodeID {
			n, _, err := s.admin.Make(ctx, s.root, name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644})
			must(t, err)
			return n.ID
		}
		var files []object.InodeID
		for i := range 10 {
			files = append(files, create(fmt.Sprint(i)))
		}
		time.Sleep(time.Second)
		d, listing := p.core.OpenDir(s.root), client.Listing{Attrs: true}
		defer p.core.ReleaseDir(d)
		must(t, p.core.ReadDir(ctx, d, listing, func(l client.Listed) bool { listing.From = l.Next; return l.Name != "0" }))
		create("upload")
		_, err := s.admin.Remove(ctx, s.root, "3")
		must(t, err)
		_, err = s.admin.SetAttr(ctx, files[5], api.SetAttr{Mode: new(uint32(0o600))})
		must(t, err)
		time.Sleep(200 * time.Millisecond)
		var without []string
		must(t, p.core.ReadDir(ctx, d, listing, func(l client.Listed) bool {
			if _, ok := p.core.Reference(d, l); !ok {
				without = append(without, l.Name)
			}
			return true
		}))
		if !slices.Equal(without, []string{"3", "5"}) {
			t.Errorf("the entries %q lack attributes, want those that have changed", without)
		}
	})
}

// ls -l asks for each file's ACL after the listing. An upload may have ended the delegation by then.
func TestListedFilesNeedNoRequestForTheirACLAfterARecall(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		ctx := t.Context()
		create := func(name string) {
			_, _, err := s.admin.Make(ctx, s.root, name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644})
			must(t, err)
		}
		for i := range 20 {
			create(fmt.Sprint(i))
		}
		time.Sleep(time.Minute) // the mount may ask for the delegation again
		d := p.core.OpenDir(s.root)
		defer p.core.ReleaseDir(d)
		var files []object.InodeID
		must(t, p.core.ReadDir(ctx, d, client.Listing{Attrs: true}, func(l client.Listed) bool {
			if _, ok := p.core.Reference(d, l); ok && l.Type == object.TypeRegular {
				files = append(files, l.Inode)
			}
			return true
		}))
		if len(files) < 20 || p.core.Cache.DirAttr(s.root) == nil {
			t.Fatalf("the listing has %d files with attributes, or no delegation", len(files))
		}
		_, err := p.core.SetXattr(ctx, files[0], client.Xattr{Name: "user.own", Value: []byte("1")})
		must(t, err)
		create("upload")
		must(t, s.admin.SetXattr(ctx, files[1], "user.other", []byte("1"), false, false))
		time.Sleep(200 * time.Millisecond)
		before := p.requests.Load()
		for i, ino := range files {
			xattrs, err := p.core.Xattrs(ctx, ino)
			if must(t, err); (len(xattrs) > 0) != (i < 2) {
				t.Errorf("file %d has the attributes %q", i, xattrs)
			}
		}
		if sent := p.requests.Load() - before; sent != 2 {
			t.Errorf("%d requests, want one for each changed file", sent)
		}
	})
}

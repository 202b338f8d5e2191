package clusterconfig_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/backup"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestCopiesHaveTheSettingsThatTheTableSays(t *testing.T) {
	withCluster(t, func(t *testing.T, c cluster, everything string) {
		c.apply(c.compare(everything, false))
		ctx, sources := t.Context(), c.inspect().Buckets
		dir, err := backup.Create(t.TempDir())
		must(t, err)
		defer dir.Close()
		_, err = c.CreateBucket(ctx, "plain", "")
		must(t, err)
		for name := range sources {
			saved, _, err := dir.Backup(ctx, c.Client, name, backup.Options{})
			must(t, err)
			_, err = dir.Restore(ctx, c.Client, saved, name+"-restored", backup.Options{Public: true})
			must(t, err)
			_, err = c.CreateSnapshot(ctx, name, "now")
			must(t, err)
			_, err = c.RestoreSnapshot(ctx, name, "now", api.RestoreOptions{As: name + "-cloned"}, nil)
			must(t, err)
		}
		buckets := c.inspect().Buckets
		for _, s := range bucketsettings.All() {
			about, tried := s.About(), false
			for name, source := range sources {
				if d := s.Compare(buckets["plain"], source); d.New == "" || d.New == d.Old {
					continue
				}
				tried = true
				onlyDenies := about.Name == "policy" && bucketsettings.WithoutAllows(source.Policy) == source.Policy
				for kind, carried := range map[string]bool{"-restored": about.Restore != bucketsettings.Never, "-cloned": about.Cloned || onlyDenies} {
					d := s.Compare(buckets[name+kind], source)
					if renamed := strings.ReplaceAll(d.New, ":::"+name, ":::"+name+kind); (d.Old == renamed) != carried { // a policy names its bucket
						t.Errorf("%s of %s%s is %q, and that of its source %q", about.Name, name, kind, d.Old, d.New)
					}
				}
			}
			if !tried {
				t.Errorf("no bucket in everything.yaml has %s", about.Name)
			}
		}
	})
}

package protect_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lock enables versioning and object lock.
func (s *site) lock(r replication.Retention) {
	s.t.Helper()
	Must(s.t, s.node().SetVersioning(s.t.Context(), bucket, true))
	Must(s.t, s.node().SetLocks(s.t.Context(), bucket, r))
}

func (s *site) retain(key, id string, mode object.RetentionMode, d time.Duration) {
	s.t.Helper()
	r := &object.Retention{Mode: mode, Until: time.Now().Add(d).UnixNano()}
	Must(s.t, s.node().RelockVersion(replication.WithBypass(s.t.Context()), bucket, key, id, r, nil))
}

// readHistory returns a line for each version and marker, with all that S3 shows of it.
func readHistory(ctx context.Context, n *replication.Node) (lines []string, _ error) {
	for o := (replication.VersionOptions{Limit: 7}); ; {
		page, err := n.Versions(ctx, bucket, o)
		if err != nil {
			return nil, err
		}
		for _, v := range page.Versions {
			line := fmt.Sprint(v.Key, " ", v.ID, " latest=", v.Latest)
			if i := v.Inode; v.Marker {
				line += fmt.Sprint(" marker ", i.Ctime)
			} else if !i.IsDir() {
				sum, err := sumVersion(ctx, n, v)
				if err != nil {
					return nil, fmt.Errorf("%s: %w", line, err)
				}
				line += fmt.Sprintf(" %x %s %d %s %+v", sum, i.ETag(), i.LastModified(), i.Xattrs[object.XattrTags], i.Retain)
			}
			lines = append(lines, line)
		}
		if o.After, o.AfterID = page.Next, page.NextID; o.After == "" {
			return lines, nil
		}
	}
}

func sumVersion(ctx context.Context, n *replication.Node, v replication.Version) ([]byte, error) {
	r, err := n.OpenVersion(ctx, bucket, v.Key, v.ID)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if v.Inode.SSE.Customer() {
		err = r.Unlock(customerKey().Key)
	}
	sum := sha256.New()
	err = errors.Join(err, r.WriteRange(ctx, sum, 0, r.Inode().Size))
	return sum.Sum(nil)[:4], err
}

func (s *site) history() (lines []string) {
	s.t.Helper()
	simcluster.Eventually(s.t, "reading the history", func() (err error) {
		lines, err = readHistory(s.t.Context(), s.node())
		return err
	})
	return lines
}

func wantHistory(t testing.TB, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("the history is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func wantUniqueIDs(t testing.TB, history []string) {
	t.Helper()
	seen := map[string]bool{}
	for _, line := range history {
		keyAndID, _, _ := strings.Cut(line, " latest=")
		if seen[keyAndID] {
			t.Fatalf("the history has %s twice:\n%s", keyAndID, strings.Join(history, "\n"))
		}
		seen[keyAndID] = true
	}
}

// sendsHistoryTo waits for a point, and compares both sites in every way.
func (s *site) sendsHistoryTo(target *site) {
	s.t.Helper()
	s.awaitSent()
	wantHistory(s.t, target.history(), s.history())
	s.verify(target)
}

// changeHistory makes some random changes, many of which only a history shows. A lock may refuse them.
func (c changer) changeHistory(s *site, count int, locks bool) {
	ctx, n := s.t.Context(), s.node()
	for range count {
		page, err := n.Versions(ctx, bucket, replication.VersionOptions{})
		Must(s.t, err)
		files := slices.DeleteFunc(page.Versions, func(v replication.Version) bool { return v.Inode.IsDir() })
		if len(files) == 0 || c.IntN(2) == 0 {
			_ = c.change(ctx, n)
			continue
		}
		switch v := files[c.IntN(len(files))]; c.IntN(7) {
		case 0:
			_, _ = n.DeleteVersion(ctx, bucket, v.Key, v.ID)
		case 1:
			_, _ = n.DeleteMarked(ctx, bucket, v.Key, replication.Conditions{})
		case 2:
			_ = n.SetVersionXattr(ctx, bucket, v.Key, v.ID, object.XattrTags, fmt.Append(nil, "n=", c.IntN(100)))
		case 3:
			if locks {
				_ = n.RelockVersion(ctx, bucket, v.Key, v.ID, nil, new(c.IntN(2) == 0))
			}
		case 4:
			if locks && !strings.Contains(v.Key, "/") { // a target keeps a retained version at the key that its directory has left
				_ = n.RelockVersion(ctx, bucket, v.Key, v.ID, &object.Retention{Mode: object.Compliance, Until: time.Now().AddDate(0, 0, 9).UnixNano()}, nil)
			}
		case 5:
			data := c.data()
			_, _ = n.Put(ctx, bucket, v.Key, bytes.NewReader(data), replication.PutOptions{Size: int64(len(data)), Encryption: customerKey()})
		default:
			data := c.data()
			_, _ = n.Put(ctx, bucket, v.Key, bytes.NewReader(data), replication.PutOptions{Size: int64(len(data))})
		}
	}
}

func TestMirrorCarriesRandomHistoriesBothWays(t *testing.T) {
	for seed := range uint64(6) {
		SimulateCase(t, int(seed), func(t *testing.T) {
			source, target := newPair(t, single)
			c := changer{rand.New(rand.NewPCG(seed, 86))}
			source.put("f", []byte("from before versioning"))
			suspends := seed%2 == 1
			if source.setVersioning(true); !suspends {
				source.lock(replication.Retention{})
			}
			source.addMirror()
			for round := range 9 {
				if suspends {
					source.setVersioning(c.IntN(2) == 0)
				}
				c.changeHistory(source, 12, !suspends)
				source.awaitSent()
				got, want := target.history(), source.history()
				wantUniqueIDs(t, got)
				if suspends && round >= 3 { // a former source keeps the null versions that the other site replaces
					want = slices.DeleteFunc(want, func(line string) bool { return strings.Contains(line, "latest=true marker") }) // those hide it
					got = slices.DeleteFunc(got, func(line string) bool {
						return !slices.Contains(want, line) && (strings.Contains(line, "latest=false") || strings.Contains(line, "marker"))
					})
				}
				wantHistory(t, got, want)
				if source.verify(target); round%3 == 2 {
					source.switchTo(target)
					source, target = target, source
				}
			}
		})
	}
}

// Such a version begins as a copy of the file that the last point had.
func TestMirrorCarriesVersionsOfAnotherSizeThanTheirFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.setVersioning(true)
		sizes := map[string]int64{"truncated": 150 << 10, "extended": 300 << 10}
		for key := range sizes {
			source.put(key, testrand.Bytes(1, 200<<10))
		}
		source.addMirror()
		source.awaitSent()
		target.link.whileClosed(func() {
			for key, size := range sizes {
				Must(t, second(source.node().SetAttr(t.Context(), source.inode(key), replication.SetAttr{Size: &size})))
				source.put(key, []byte("later"))
			}
		})
		source.sendsHistoryTo(target)
	})
}

func TestLockedBucketFailsOverAndBack(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		ctx, month := t.Context(), replication.Retention{Mode: object.Compliance, Days: 30}
		first.lock(month)
		large := testrand.Bytes(1, 5<<20)
		first.put("record", large)
		_, err := first.node().Put(ctx, bucket, "secret", bytes.NewReader(large), replication.PutOptions{Size: 5 << 20, Encryption: customerKey()})
		Must(t, err)
		first.addMirror()
		first.sendsHistoryTo(second)

		sent := second.link.bytes.Load()
		first.put("record", []byte("corrected"))
		first.remove("secret")
		if first.sendsHistoryTo(second); second.link.bytes.Load()-sent > 100<<10 {
			t.Errorf("files that became noncurrent took %d bytes", second.link.bytes.Load()-sent)
		}

		first.link.closed.Store(true) // the first site is lost, with changes that it has not sent
		second.link.whileClosed(func() {
			first.put("record", []byte("unsent"))
			first.put("unsent", []byte("only here"))
			second.promote()
		})
		root := second.inode("")
		if locks, r := second.node().LocksOf(root); !locks || r != month {
			t.Errorf("the promoted bucket has object lock: %t, with %+v", locks, r)
		}
		second.put("later", []byte("at the second site"))
		first.link.closed.Store(false)
		first.demote()
		second.addMirror()
		second.awaitSent()
		second.verify(first)
		second.switchTo(first)
		first.sendsHistoryTo(second)

		for _, s := range []*site{first, second} {
			contents := map[string][]string{}
			page, err := s.node().Versions(ctx, bucket, replication.VersionOptions{})
			Must(t, err)
			for _, v := range page.Versions {
				if v.Marker {
					continue
				}
				if contents[v.Key] = append(contents[v.Key], fmt.Sprint(v.Inode.Size)); !v.Inode.Retain.Holds(time.Now().AddDate(0, 0, 29).UnixNano(), true) {
					t.Errorf("%s %s has the lock %+v", v.Key, v.ID, v.Inode.Retain)
				}
				if _, err := s.node().DeleteVersion(replication.WithBypass(ctx), bucket, v.Key, v.ID); err == nil {
					t.Errorf("%s %s could be deleted", v.Key, v.ID)
				}
			}
			if got, want := fmt.Sprint(contents), "map[later:[18] record:[9 6 5242880] secret:[5242880] unsent:[9]]"; got != want {
				t.Errorf("the versions have the sizes %s, want %s", got, want)
			}
		}
	})
}

func TestExistingMirrorGetsHistoryByItsFlag(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.noHistory = true
		source.lock(replication.Retention{Mode: object.Governance, Days: 1})
		source.put("d/key", []byte("old"))
		source.put("d/key", testrand.Bytes(1, 1<<20))
		source.putSecret("secret")
		source.addMirror()
		if m := source.awaitSent(); m.HasHistory || m.LeftOut != (api.MirrorLeftOut{CustomerKeyObjects: 1, NoncurrentVersions: 1}) {
			t.Fatalf("without history, the mirror is %+v", m)
		}
		with, sent := settings(), target.link.bytes.Load()
		with.History = true
		Must(t, second(source.admin.SetMirror(t.Context(), bucket, with)))
		if m := source.await("history", func(m api.Mirror) bool { return m.HasHistory }); m.LeftOut != (api.MirrorLeftOut{}) {
			t.Errorf("with history, the mirror leaves out %+v", m.LeftOut)
		}
		if source.sendsHistoryTo(target); target.link.bytes.Load()-sent > 100<<10 {
			t.Errorf("adding the history took %d bytes", target.link.bytes.Load()-sent)
		}
		with.History, with.NoHistory = false, true
		wantError(t, second(source.admin.SetMirror(t.Context(), bucket, with)), "cannot do without it")
	})
}

func TestTargetKeepsWhatItsSourceUnlocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		ctx := replication.WithBypass(t.Context())
		source.lock(replication.Retention{Mode: object.Governance, Days: 30})
		ids := map[string]string{}
		for _, key := range []string{"purged", "older", "shortened", "forged", "forged-older"} {
			ids[key] = source.node().VersionOf(ctx, bucket, source.put(key, []byte("genuine")))
		}
		source.put("older", []byte("newer"))
		source.put("forged-older", []byte("newer"))
		source.addMirror()
		source.sendsHistoryTo(target)
		want := slices.DeleteFunc(target.history(), func(line string) bool { return strings.Contains(line, "marker") })

		source.link.closed.Store(true)
		target.link.whileClosed(func() {
			source.retain("shortened", "", object.Governance, time.Minute)
			for _, key := range []string{"purged", "older", "forged", "forged-older"} {
				genuine, err := source.node().StatVersion(ctx, bucket, key, ids[key])
				Must(t, err)
				Must(t, second(source.node().DeleteVersion(ctx, bucket, key, ids[key])))
				if strings.HasPrefix(key, "forged") { // with the ID, the ETag and the times of the genuine one
					forged := replication.NewVersion{HistoryEntry: replication.HistoryEntry{Key: key, ID: ids[key], Noncurrent: key != "forged", Inode: genuine.Inode}}
					Must(t, second(source.node().PutVersion(ctx, bucket, forged, strings.NewReader("forgery"))))
				}
			}
		})
		source.awaitSent()
		source.put("unrelated", nil) // later points change nothing of that
		source.awaitSent()
		got := target.history()
		for _, line := range want {
			noncurrent := strings.Replace(line, "latest=true", "latest=false", 1)
			if !slices.Contains(got, line) && !slices.Contains(got, noncurrent) {
				t.Errorf("the target has lost %s; it has\n%s", line, strings.Join(got, "\n"))
			}
		}
	})
}

func TestSourceCannotTouchTheVersionsOfItsTarget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, other := newPair(t, single)
		ctx := t.Context()
		Must(t, first.node().SetVersioning(ctx, bucket, true))
		first.put("key", []byte("sent"))
		first.addMirror()
		first.awaitSent()
		other.promote()
		unsent := first.put("key", []byte("unsent"))
		id := first.node().VersionOf(ctx, bucket, unsent)
		first.put("key", []byte("in the snapshot"))
		first.demote()
		other.addMirror()
		wantOwn := func(after string) {
			other.awaitSent()
			if got := first.versions()["key"]; !slices.Contains(got, version{id, "unsent"}) {
				t.Fatalf("after %s, the first site has the versions %q", after, got)
			}
		}
		wantOwn("the demotion")
		forged := replication.NewVersion{HistoryEntry: replication.HistoryEntry{Key: "key", ID: id, Noncurrent: true, Inode: unsent}}
		Must(t, second(other.node().PutVersion(ctx, bucket, forged, strings.NewReader("forged"))))
		wantOwn("a version with its ID")
		Must(t, second(other.node().DeleteVersion(ctx, bucket, "key", id)))
		wantOwn("the deletion of that")
	})
}

// The source gives a retained file the ID of a version that only the target has, and then deletes the file.
func TestRetainedFileDisplacesNoVersionOfTheTarget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, other := newPair(t, single)
		ctx := replication.WithBypass(t.Context())
		first.lock(replication.Retention{})
		first.addMirror()
		first.awaitSent()
		other.promote()
		unsent := first.put("key", []byte("unsent"))
		id := first.node().VersionOf(ctx, bucket, unsent)
		first.put("key", []byte("in the snapshot"))
		first.demote()
		twin := replication.NewVersion{HistoryEntry: replication.HistoryEntry{Key: "key", ID: id, Inode: &object.Inode{Type: object.TypeRegular, Size: 4}}}
		Must(t, second(other.node().PutVersion(ctx, bucket, twin, strings.NewReader("twin"))))
		other.retain("key", "", object.Governance, time.Hour)
		other.addMirror()
		other.awaitSent()
		Must(t, second(other.node().DeleteVersion(ctx, bucket, "key", id)))
		other.awaitSent()
		got := first.versions()["key"]
		if !slices.Contains(got, version{id, "unsent"}) || !strings.Contains(fmt.Sprint(got), "twin") {
			t.Errorf("the first site has the versions %q", got)
		}
	})
}

func TestDemotionKeepsAnUnsentLockOfARetaggedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, other := newPair(t, single)
		first.lock(replication.Retention{})
		id := first.node().VersionOf(t.Context(), bucket, first.put("key", []byte("sent")))
		first.addMirror()
		first.awaitSent()
		other.promote()
		Must(t, first.node().SetVersionXattr(t.Context(), bucket, "key", id, object.XattrTags, []byte("a=b")))
		first.retain("key", "", object.Compliance, time.Hour)
		first.demote()
		if got := first.history(); len(got) != 1 || !strings.Contains(got[0], "Until") {
			t.Errorf("the first site has %q", got)
		}
	})
}

func TestTargetBoundsRetention(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.lock(replication.Retention{})
		source.put("key", []byte("data"))
		source.addMirror()
		source.awaitSent()
		before := target.history()
		source.retain("key", "", object.Compliance, 30*365*24*time.Hour)
		source.awaitFailure(`the retention of "key" lasts until`)
		wantHistory(t, target.history(), before)

		limit := api.MirrorLimits{MaxRetentionDays: 31 * 365}
		Must(t, target.admin.Grant(t.Context(), "far", api.Grant{Bucket: bucket, Role: "owner"}))
		if _, err := target.clientAs(target.mirrors).LimitMirror(t.Context(), bucket, limit); !object.IsKind(err, object.KindPermission) {
			t.Errorf("the bucket's owner raises the bound: %v", err)
		}
		Must(t, second(target.admin.LimitMirror(t.Context(), bucket, limit)))
		source.sendsHistoryTo(target)
	})
}

// The point stops at each of its messages in turn. Then a site crashes and the transfer resumes, or the
// target is promoted or leaves the mirror, and has nothing of it.
func TestInterruptedPointLeavesNoVersionAndNoLock(t *testing.T) {
	for at := int64(3); at <= 9; at++ {
		for _, end := range []string{"crash", "promote", "remove the first"} {
			SimulateCase(t, fmt.Sprint(end, " at ", at), func(t *testing.T) {
				source, target := newPair(t, single)
				source.lock(replication.Retention{Mode: object.Governance, Days: 1})
				source.put("extended", []byte("one"))
				source.put("replaced", testrand.Bytes(1, 100<<10))
				purged := source.node().VersionOf(t.Context(), bucket, source.put("d/purged", []byte("one")))
				source.put("d/purged", []byte("two"))
				source.retain("d/purged", purged, object.NoRetention, 0)
				if end != "remove the first" {
					source.addMirror()
					source.awaitSent()
				}
				before := target.history()
				var trap *trap
				target.link.whileClosed(func() {
					source.retain("extended", "", object.Governance, 100*time.Hour)
					source.put("replaced", testrand.Bytes(2, 3<<20))
					source.put("replaced", []byte("three"))
					source.put("new", []byte("new"))
					Must(t, second(source.node().DeleteVersion(t.Context(), bucket, "d/purged", purged)))
					trap = target.link.stopAt(at)
				})
				if end == "remove the first" {
					source.addMirror()
				}
				trap.await(t, time.Second)
				after := source.history()
				shown := target.history()
				if !slices.Equal(shown, after) {
					wantHistory(t, shown, before)
				}
				switch end {
				case "crash":
					[]*site{source, target}[at%2].crash()
					close(trap.release)
					source.sendsHistoryTo(target)
					return
				case "promote":
					target.promote()
					wantHistory(t, target.history(), shown)
				default:
					Must(t, target.admin.RemoveMirror(t.Context(), bucket))
					simcluster.Eventually(t, "a writable bucket", func() error {
						return second(target.node().Put(t.Context(), bucket, "own", strings.NewReader(""), replication.PutOptions{}))
					})
					Must(t, target.node().SetVersioning(t.Context(), bucket, true)) // which would show them
					if got := strings.Join(target.history(), "\n"); len(shown) == 0 && (strings.Contains(got, "Until") || strings.Contains(got, "latest=false")) {
						t.Errorf("a part of a first copy has versions or locks:\n%s", got)
					}
				}
				close(trap.release)
			})
		}
	}
}

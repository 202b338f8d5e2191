package s3

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
)

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) deleteObjects(entries ...types.ObjectIdentifier) *sdk.DeleteObjectsOutput {
	f.t.Helper()
	out, err := f.DeleteObjects(f.t.Context(), &sdk.DeleteObjectsInput{Bucket: new("box"), Delete: &types.Delete{Objects: entries}})
	f.must(err)
	return out
}

// allVersions returns the versions and markers of the files in "box".
func (f *fixture) allVersions() []replication.Version {
	f.t.Helper()
	page, err := f.node.Versions(f.t.Context(), "box", replication.VersionOptions{Limit: 1000})
	f.must(err)
	return slices.DeleteFunc(page.Versions, func(v replication.Version) bool { return v.Inode.IsDir() })
}

func identifiers(versions []replication.Version) (entries []types.ObjectIdentifier) {
	for _, v := range versions {
		entries = append(entries, types.ObjectIdentifier{Key: &v.Key, VersionId: &v.ID})
	}
	return entries
}

// commits counts the entries of all partitions, with those of background jobs.
func (f *fixture) commits() (sum uint64) {
	status, err := f.node.Status(f.t.Context())
	f.must(err)
	for _, p := range status.Partitions {
		sum += p.Applied
	}
	return sum
}

func TestDeleteObjectsSharesItsCommits(t *testing.T) {
	const keys = 480
	for _, mode := range []string{"keys", "null versions", "versioned"} {
		t.Run(mode, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f := newFixture(t)
				if mode == "versioned" {
					f.must(f.node.SetVersioning(t.Context(), "box", true))
				}
				var entries []types.ObjectIdentifier
				for i := range keys {
					entries = append(entries, types.ObjectIdentifier{Key: new(fmt.Sprint("dir/", i))})
					_, err := f.node.Put(t.Context(), "box", *entries[i].Key, strings.NewReader(""), replication.PutOptions{})
					f.must(err)
				}
				if mode == "null versions" {
					entries = identifiers(f.allVersions())
				}
				for ; len(entries) > 0; entries = identifiers(f.allVersions()) {
					before := f.commits()
					out := f.deleteObjects(entries...)
					commits := int(f.commits() - before)
					if t.Log(len(entries), "entries,", commits, "commits"); len(out.Deleted) != len(entries) || commits > len(entries)/10 {
						t.Fatalf("%d commits have deleted %d of %d entries", commits, len(out.Deleted), len(entries))
					}
				}
			})
		})
	}
}

// deleteAtRandom gives the keys of a new bucket various histories, and deletes some of them and then some
// versions. It describes the results and what is left, with names in place of the version IDs.
func deleteAtRandom(t *testing.T, versioning string, remove func(*fixture, []types.ObjectIdentifier) *sdk.DeleteObjectsOutput) (lines []string) {
	f, ctx, rng := newFixture(t), t.Context(), rand.New(rand.NewPCG(1, 2))
	key := func(i int) string { return fmt.Sprint([]string{"", "d/", "d/e/"}[i%3], i) }
	const keys = 60
	for round := range 4 {
		if round == 1 && versioning != "never" || round == 3 && versioning == "suspended" {
			f.must(f.node.SetVersioning(ctx, "box", round == 1))
		}
		if round == 2 && versioning == "locked" {
			f.must(f.node.SetLocks(ctx, "box", replication.Retention{}))
		}
		for i := range keys {
			switch rng.IntN(4) {
			case 0:
				f.deleteObjects(types.ObjectIdentifier{Key: new(key(i))})
			case 1, 2:
				o, err := f.node.Put(ctx, "box", key(i), strings.NewReader(strings.Repeat("x", round+1)), replication.PutOptions{Size: -1})
				if f.must(err); round == 2 && versioning == "locked" && i%4 == 0 {
					f.must(f.node.Relock(ctx, o.Inode.ID, nil, new(true)))
				}
			}
		}
	}
	names := map[string]string{"": "", replication.NullVersion: "null"}
	describe := func(out *sdk.DeleteObjectsOutput) {
		for _, v := range f.allVersions() {
			if _, named := names[v.ID+v.Key]; !named {
				names[v.ID+v.Key] = fmt.Sprint("#", len(names))
			}
			lines = append(lines, fmt.Sprint("left ", v.Key, " ", names[v.ID+v.Key], " ", v.ID == "null", v.Marker, v.Latest, v.Inode.Size))
		}
		name := func(key, id *string) string { return fmt.Sprintf("%q", names[aws.ToString(id)+*key]) }
		for _, d := range out.Deleted {
			lines = append(lines, fmt.Sprint("deleted ", *d.Key, " ", name(d.Key, d.VersionId), name(d.Key, d.DeleteMarkerVersionId),
				d.DeleteMarker != nil, aws.ToBool(d.DeleteMarker)))
		}
		for _, e := range out.Errors {
			lines = append(lines, fmt.Sprint("refused ", *e.Key, " ", name(e.Key, e.VersionId), *e.Code, " ", *e.Message))
		}
	}
	describe(&sdk.DeleteObjectsOutput{})
	var entries []types.ObjectIdentifier
	for i := range keys / 2 {
		if entries = append(entries, types.ObjectIdentifier{Key: new(key(i))}); i%7 == 0 {
			entries[i].ETag = new(`"another"`)
		}
	}
	describe(remove(f, entries))
	entries = slices.DeleteFunc(identifiers(f.allVersions()), func(types.ObjectIdentifier) bool { return rng.IntN(3) == 0 })
	describe(remove(f, append(entries, types.ObjectIdentifier{Key: new("missing"), VersionId: new("null")})))
	return lines
}

func TestDeleteObjectsHasTheResultsOfSingleDeletions(t *testing.T) {
	oneByOne := func(f *fixture, entries []types.ObjectIdentifier) *sdk.DeleteObjectsOutput {
		all := &sdk.DeleteObjectsOutput{}
		for _, entry := range entries {
			out := f.deleteObjects(entry)
			all.Deleted, all.Errors = append(all.Deleted, out.Deleted...), append(all.Errors, out.Errors...)
		}
		return all
	}
	for _, versioning := range []string{"never", "enabled", "suspended", "locked"} {
		t.Run(versioning, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				want := deleteAtRandom(t, versioning, oneByOne)
				got := deleteAtRandom(t, versioning, func(f *fixture, entries []types.ObjectIdentifier) *sdk.DeleteObjectsOutput {
					return f.deleteObjects(entries...)
				})
				for i := range min(len(got), len(want)) {
					if got[i] != want[i] {
						t.Fatalf("line %d is %s, want %s", i, got[i], want[i])
					}
				}
				if len(got) != len(want) {
					t.Errorf("got %d lines, want %d", len(got), len(want))
				}
			})
		})
	}
}

// Clients exit with 0 after a response of 200, whatever errors it lists.
func TestDeleteObjectsInAMissingBucketFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		entries := []types.ObjectIdentifier{{Key: new("a")}, {Key: new("d/b"), VersionId: new("null")}}
		out, err := f.DeleteObjects(t.Context(), &sdk.DeleteObjectsInput{Bucket: new("missing"), Delete: &types.Delete{Objects: entries}})
		if err == nil {
			t.Fatalf("it succeeded, with %d deletions and %d errors", len(out.Deleted), len(out.Errors))
		}
		wantCode(t, "DeleteObjects", err, "NoSuchBucket")
	})
}

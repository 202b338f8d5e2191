package integration

import (
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// upgradeFeature is one row of TestUpgradeAndReturn. At each stage, write gets a new bucket. At the
// next stage, verify gets that bucket, and may change it. All later stages read its objects again.
// So the previous release verifies what this build wrote, and reads what this build's verify left.
type upgradeFeature struct {
	name          string
	write, verify func(t *testing.T, f recordFixture)
	// tryEarly is set for a feature that needs a finished upgrade. Until the cluster has that, it runs
	// instead of write wherever this build serves, and must get an error that names `upgrade finish`.
	tryEarly func(t *testing.T, f recordFixture) error
	needs    formats.Feature
}

// upgradeFeatures has a row for each feature. Rows run concurrently. The functions of a recordKind fit;
// gateStore.finished stays false, because each bucket is verified only once.
func upgradeFeatures() []upgradeFeature {
	return []upgradeFeature{
		{name: "objects", write: writeObjects, verify: verifyObjects},
		{name: "compression", write: writeCompressed, verify: verifyCompressed},
		{name: "shared-chunks", write: writeSharedChunks, verify: verifySharedChunks},
		{name: "reed-solomon", write: writeErasureCoded, verify: verifyErasureCoded},
		{name: "scheme-change", write: writeSchemeChange, verify: verifySchemeChange},
		{name: "files", write: writeFiles, verify: verifyFiles},
		{name: "sparse", write: writeSparseFile, verify: verifySparseFile},
		{name: "links", write: writeLinks, verify: verifyLinks},
		{name: "subdirectories", write: writeSubdirectories, verify: verifySubdirectories},
		{name: "special-files", write: writeSpecialFiles, verify: verifySpecialFiles},
		{name: "xattrs", write: writeXattrsAndACLs, verify: verifyXattrsAndACLs},
		{name: "s3-attributes", write: writeS3Attributes, verify: verifyS3Attributes},
		{name: "versions", write: writeVersions, verify: verifyVersions},
		{name: "object-lock", write: writeObjectLock, verify: verifyObjectLock},
		{name: "sse-s3", write: writeSSES3, verify: verifySSES3},
		{name: "sse-c", write: writeSSEC, verify: verifySSEC},
		{name: "multipart", write: writeOpenUpload, verify: verifyOpenUpload},
		{name: "draft", write: writeDraft, verify: verifyDraft},
		{name: "file-lock", write: writeFileLock, verify: verifyFileLock},
		{name: "silent-client", write: writeSilentClient, verify: verifySilentClient},
		{name: "idempotency", write: writeStoredResult, verify: verifyStoredResult},
		{name: "users", write: writeUser, verify: verifyUser},
		{name: "quota", write: writeQuota, verify: verifyQuota},
		{name: "policy", write: writePolicy, verify: verifyPolicy},
		{name: "cors", write: writeCORS, verify: verifyCORS},
		{name: "lifecycle", write: writeLifecycle, verify: verifyLifecycle},
		{name: "snapshots", write: writeSnapshots, verify: verifySnapshots},
		{name: "batches", write: writeBatches, verify: verifyBatches},
		{name: "claim", write: writeClaim, verify: verifyClaim},
		{name: "queued-batch", write: writeQueuedBatch, verify: verifyQueuedBatch},
		{name: "webhook", write: writeWebhook, verify: verifyWebhook},
		{name: "names-in-use", write: writeNamesInUse, verify: verifyNamesInUse},
		{name: "whiteout", write: writeWhiteout, verify: verifyWhiteout},
		{name: "provider", write: writeProvider, verify: verifyProvider},
		{name: "quota-grant", write: writeQuotaGrant, verify: verifyQuotaGrant},
		{name: "mirror", write: writeMirror, verify: verifyAndEndMirror},
		{name: "settings", write: writeRepairRate, verify: verifyRepairRate},
		{name: "growth", write: writeGrowth, verify: verifyGrowth},
		{name: "version-edits", write: writeVersionEdits, verify: verifyVersionEdits},
		{name: "succession", write: writeSuccession, verify: verifySuccession, tryEarly: trySuccession, needs: formats.Rules25},
		{name: "mount-retention", write: writeMountRetention, verify: verifyMountRetention},
		{name: "encrypted-arrivals", write: writeEncryptedArrivals, verify: verifyEncryptedArrivals},
		{name: "unfinished-data", write: writeUnfinishedData, verify: verifyUnfinishedData},
		{name: "user-limits", write: writeUserLimits, verify: verifyUserLimits},
		{name: "site", write: writeSite, verify: verifySite},
		{name: "disabled-user", write: writeDisabledUser, verify: verifyDisabledUser},
		{name: "imported-version", write: writeImportedVersion, verify: verifyImportedVersion},
		{name: "webhook-off", write: writeWebhookOff, verify: verifyWebhookOff},
		{name: "cluster-scheme", write: writeClusterScheme, verify: verifyClusterScheme},
		{name: "key-rotation", write: writeKeyRotation, verify: verifyKeyRotation},
		{name: "invitation", write: writeInvitation, verify: verifyInvitation},
		{name: "version-acls", write: writeVersionACLs, verify: verifyVersionACLs},
		{name: "queued-log", write: writeQueuedLog, verify: verifyQueuedLog},
		{name: "paused-job", write: writePausedJob, verify: verifyPausedJob},
	}
}

// verifyAndEndMirror keeps the mirrors of all stages from running at once.
func verifyAndEndMirror(t *testing.T, f recordFixture) {
	verifyMirror(t, f)
	check(t, f.rest.RemoveMirror(t.Context(), f.bucket))
}

func allowKeyRotation(t *testing.T, f recordFixture) error {
	writeUser(t, f)
	return f.rest.SetLimits(t.Context(), api.LimitsChange{User: f.bucket, Set: api.Limits{RotateKeys: new(true)}})
}

func writeKeyRotation(t *testing.T, f recordFixture) { check(t, allowKeyRotation(t, f)) }

func verifyKeyRotation(t *testing.T, f recordFixture) {
	list, err := f.rest.Users(t.Context())
	check(t, err)
	if !slices.ContainsFunc(list.Users, func(u api.User) bool { return u.Name == f.bucket && u.Limits.RotateKeys != nil && *u.Limits.RotateKeys }) {
		t.Errorf("user %s may not rotate its keys", f.bucket)
	}
}

func writePausedJob(t *testing.T, f recordFixture) {
	_, err := f.rest.PauseJob(t.Context(), "metadata-scrub", true)
	check(t, err)
}

func verifyPausedJob(t *testing.T, f recordFixture) {
	eventually(t, "the pause to show", func() bool {
		list, _ := f.rest.Jobs(t.Context())
		return slices.ContainsFunc(list.Jobs, func(j api.Job) bool { return j.Name == "metadata-scrub" && j.State == api.JobPaused })
	})
}

// featureRuns runs each feature in a subtest of its own, which lasts through all stages: what a write
// starts, such as a client lease, must last until its verify.
type featureRuns struct {
	store    *gateStore
	runs     []*featureRun
	subtests sync.WaitGroup
}

type featureRun struct {
	upgradeFeature
	stages chan string   // starts a stage
	done   chan struct{} // receives its end; closed when the subtest has ended

	written  *writtenRecord               // at the last stage, or nil
	verified map[string]map[string]string // the objects of each earlier bucket after its verify
}

// lastStage only verifies.
const lastStage = "last"

// startFeatures starts the subtests. The test must defer stop.
func startFeatures(t *testing.T, s *gateStore) *featureRuns {
	all := &featureRuns{store: s}
	for _, feature := range upgradeFeatures() {
		run := &featureRun{upgradeFeature: feature, stages: make(chan string, 1), done: make(chan struct{}, 1),
			verified: map[string]map[string]string{}}
		all.runs = append(all.runs, run)
		all.subtests.Go(func() {
			defer close(run.done)
			t.Run(run.name, func(t *testing.T) {
				for stage := range run.stages {
					run.exercise(t, s, stage)
					run.done <- struct{}{}
				}
			})
		})
	}
	return all
}

func (all *featureRuns) stop() {
	for _, run := range all.runs {
		close(run.stages)
	}
	all.subtests.Wait()
}

// exercise runs a stage of all features at once, with a mount of the build that the store's node runs.
func (all *featureRuns) exercise(t *testing.T, stage string) {
	t.Helper()
	all.store.mountAll(t)
	for _, run := range all.runs {
		select {
		case <-run.done: // -run does not select it
		default:
			run.stages <- stage
		}
	}
	for _, run := range all.runs {
		<-run.done
	}
	if t.Failed() {
		t.Fatalf("stage %q has failed", stage)
	}
	check(t, all.store.mount.Unmount())
}

func (run *featureRun) exercise(t *testing.T, s *gateStore, stage string) {
	for bucket, want := range run.verified {
		wantSame(t, "the objects of "+bucket, describeObjects(t, s.rest, bucket), want)
	}
	if r := run.written; r != nil {
		run.verify(t, recordFixture{s, r})
		run.written, run.verified[r.bucket] = nil, describeObjects(t, s.rest, r.bucket)
	}
	if stage == lastStage {
		return
	}
	f := bucketFixture(s, run.name+"-"+stage)
	_, err := s.rest.CreateBucket(t.Context(), f.bucket, "")
	check(t, err)
	switch {
	case run.tryEarly == nil || s.uses(t, run.needs):
		run.write(t, f)
		run.written = f.writtenRecord
	case runsThisBuild(t, s.node):
		wantWords(t, fmt.Sprint(run.tryEarly(t, f)), "upgrade finish")
	}
}

// describeObjects returns the attributes of each object in a bucket, and a hash of its first megabyte.
func describeObjects(t *testing.T, c *api.Client, bucket string) map[string]string {
	t.Helper()
	objects := map[string]string{}
	for options := (api.ListOptions{}); ; {
		page, err := c.List(t.Context(), bucket, options)
		check(t, err)
		for _, o := range page.Objects {
			objects[string(o.Key)] = fmt.Sprintf("inode %v, %d bytes, ETag %s, %s", o.Inode, o.Size, o.ETag, hashObjectStart(t, c, bucket, string(o.Key)))
		}
		if options.Cursor = page.Cursor; options.Cursor == "" {
			return objects
		}
	}
}

func hashObjectStart(t *testing.T, c *api.Client, bucket, key string) string {
	t.Helper()
	r, err := c.Get(t.Context(), bucket, key, api.GetOptions{})
	if object.IsKind(err, object.KindPermission) {
		return "needs the customer's key"
	}
	check(t, err)
	defer r.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, io.LimitReader(r, 1<<20))
	check(t, err)
	return fmt.Sprintf("SHA-256 %x", sum.Sum(nil))
}

func acceptSite(t *testing.T, f recordFixture) error {
	check(t, f.rest.AddUser(t.Context(), f.bucket))
	return f.rest.ChangeSite(t.Context(), api.SiteChange{Accept: &api.SiteTerms{User: f.bucket, Buckets: 7, Quota: api.Quota{Bytes: 1, Files: 1}}})
}

func writeSite(t *testing.T, f recordFixture) { check(t, acceptSite(t, f)) }

func verifySite(t *testing.T, f recordFixture) {
	if site, err := f.rest.Site(t.Context()); err != nil || site.Inbound == nil || site.Inbound.Terms.Buckets != 7 {
		t.Errorf("the site is %+v: %v", site, err)
	}
}

func disableUser(t *testing.T, f recordFixture) error {
	check(t, f.rest.AddUser(t.Context(), f.bucket))
	return f.rest.ChangeUser(t.Context(), f.bucket, api.UserChange{Disabled: new(true)})
}

func writeDisabledUser(t *testing.T, f recordFixture) { check(t, disableUser(t, f)) }

func verifyDisabledUser(t *testing.T, f recordFixture) {
	if list, err := f.rest.Users(t.Context()); !slices.ContainsFunc(list.Users, func(u api.User) bool { return u.Name == f.bucket && u.Disabled }) {
		t.Errorf("the users are %+v: %v", list, err)
	}
}

// inviteClient uses the bucket's name as the user's, and as the secret.
func inviteClient(t *testing.T, f recordFixture) error {
	check(t, f.rest.AddUser(t.Context(), f.bucket))
	return f.rest.Invite(t.Context(), rootOf(t, f.node), api.NewInvitation{ID: api.InvitationID(f.bucket), User: f.bucket, Seconds: 3600})
}

func writeInvitation(t *testing.T, f recordFixture) { check(t, inviteClient(t, f)) }

func verifyInvitation(t *testing.T, f recordFixture) {
	if f.finished { // it has been accepted
		return
	}
	key := api.NewCredentials()
	admission, err := f.rest.AcceptInvitation(t.Context(), api.Acceptance{Secret: f.bucket, AccessKey: key.AccessKey, SecretKey: key.SecretKey})
	check(t, err)
	wantSame(t, "the invited user", admission.User, f.bucket)
}

// importedID is older than the versioning of any bucket here.
func importedID() string { return api.VersionIDAt(time.Unix(1e9, 0), false) }

func importVersion(t *testing.T, f recordFixture) error {
	_, err := f.rest.SetVersioning(t.Context(), f.bucket, true)
	check(t, err)
	file := api.Inode{Inode: &object.Inode{Type: object.TypeRegular, Mode: 0o644}}
	_, err = f.rest.PutVersion(t.Context(), f.bucket, api.NewVersion{Entry: api.HistoryEntry{Key: "imported", ID: importedID(), Node: file}}, nil)
	return err
}

func writeImportedVersion(t *testing.T, f recordFixture) { check(t, importVersion(t, f)) }

func verifyImportedVersion(t *testing.T, f recordFixture) {
	if page, err := f.rest.Versions(t.Context(), f.bucket, api.ListOptions{Prefix: "imported"}); err != nil || len(page.Versions) != 1 || page.Versions[0].ID != importedID() {
		t.Errorf("the versions are %+v: %v", page.Versions, err)
	}
}

func setWebhookOff(t *testing.T, f recordFixture) error {
	_, err := f.rest.SetWebhook(t.Context(), f.bucket, api.Webhook{URL: f.webhooks.url, Off: true})
	return err
}

func writeWebhookOff(t *testing.T, f recordFixture) { check(t, setWebhookOff(t, f)) }

func verifyWebhookOff(t *testing.T, f recordFixture) {
	if hook := f.bucketInfo(t).Webhook; hook == nil || !hook.Off {
		t.Errorf("the webhook is %+v", hook)
	}
}

// setClusterScheme asks for a scheme that the cluster is too small for, which it checks only once the
// upgrade is finished. A scheme that it stored would reach the buckets of the features that run meanwhile.
func setClusterScheme(t *testing.T, f recordFixture) error {
	_, err := f.rest.Configure(t.Context(), api.SettingsChange{Scheme: new("rs:30+2")})
	return err
}

func writeClusterScheme(t *testing.T, f recordFixture) {
	wantWords(t, fmt.Sprint(setClusterScheme(t, f)), "needs 32 nodes")
}

func verifyClusterScheme(t *testing.T, f recordFixture) {
	settings, err := f.rest.ClusterSettings(t.Context())
	check(t, err)
	wantSame(t, "scheme", settings.Scheme, "replicated:3")
}

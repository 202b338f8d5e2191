package search

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	s3types "github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	archivist feature = "archivist"
	// vault is a bucket with encryption and mount retention, and inbox has neither.
	vault, inbox = "vault", "inbox"
)

// archive is a neighbor that moves files into the vault, and then tries to destroy them.
func (w *world) archive(operating context.Context) {
	s, opened := w.sites[0], false
	for rng := w.rng("archivist"); w.has(archivist) && wait.Sleep(operating, upTo(rng, 6*time.Second)) == nil; {
		if opened = opened || s.persist("opening the vault", s.openVault); opened {
			w.use(archivist)
			s.vet("archiving", s.deposit(rng))
		}
	}
}

func (s *site) openVault() error {
	for _, name := range []string{vault, inbox} {
		if _, err := s.admin.CreateBucket(s.ctx, name, ""); ignoring(err, object.KindBucketExists) != nil {
			return err
		}
	}
	_, err := s.admin.SetEncryption(s.ctx, vault, true)
	if err == nil {
		err = s.lockForADay(vault)
	}
	if err == nil {
		_, err = s.admin.SetMountRetention(s.ctx, vault, true)
	}
	return err
}

// hasComplianceLocks reports whether nobody can bypass the locks. The leak check must, to delete everything.
func (w *world) hasComplianceLocks() bool { return !w.has(leakCheck) }

// attemptDeletion tries to delete a locked version, by a way that its lock must stop.
func (s *site) attemptDeletion(rng *rand.Rand, bucket, key, id string) error {
	if !s.hasComplianceLocks() || rng.IntN(3) == 0 {
		return s.admin.DeleteVersion(s.ctx, bucket, key, id)
	}
	if rng.IntN(2) == 0 {
		weaker := &s3types.ObjectLockRetention{Mode: s3types.ObjectLockRetentionModeGovernance, RetainUntilDate: new(time.Now().Add(1000 * day))}
		_, err := s.gateway.sdk.PutObjectRetention(s.ctx, &s3.PutObjectRetentionInput{Bucket: &bucket, Key: &key, VersionId: &id,
			Retention: weaker, BypassGovernanceRetention: new(true)}, s.gateway.anyNode)
		if err != nil {
			return asLockRefusal(fromS3(err))
		}
	}
	return asLockRefusal(s.deleteRetained(bucket, key, id))
}

// asLockRefusal corrects the kind of AccessDenied, which fromS3 attributes to a read-only bucket.
func asLockRefusal(err error) error {
	if object.IsKind(err, object.KindReadOnly) {
		return &object.Error{Kind: object.KindPermission, Err: err}
	}
	return err
}

// lockForADay gives a bucket object lock, with a default retention.
func (s *site) lockForADay(name string) error {
	_, err := s.admin.SetVersioning(s.ctx, name, true)
	if err != nil {
		return err
	}
	retention := &s3types.DefaultRetention{Mode: s3types.ObjectLockRetentionModeGovernance, Days: new(int32(1))}
	if s.hasComplianceLocks() {
		retention.Mode = s3types.ObjectLockRetentionModeCompliance
	}
	_, err = s.gateway.sdk.PutObjectLockConfiguration(s.ctx, &s3.PutObjectLockConfigurationInput{Bucket: &name,
		ObjectLockConfiguration: &s3types.ObjectLockConfiguration{ObjectLockEnabled: s3types.ObjectLockEnabledEnabled,
			Rule: &s3types.ObjectLockRule{DefaultRetention: retention}}}, s.gateway.anyNode)
	return fromS3(err)
}

// deposit moves a new file into the vault, alone or with its directory. Its content must be encrypted there,
// and outlast whatever follows.
func (s *site) deposit(rng *rand.Rand) error {
	dir := s.unique("d") + "/"
	key, data := dir+"f", strings.Repeat(dir, pick(rng, 1, 100, 30_000))
	o, err := s.admin.Put(s.ctx, inbox, key, strings.NewReader(data), api.PutOptions{})
	if moved := pick(rng, dir, key); err == nil {
		err = s.admin.RenameObject(s.ctx, inbox, moved, api.Target{Bucket: vault, Key: api.Name(moved)})
	}
	if err != nil {
		return err
	}
	s.eventually("a file stays unencrypted in an encrypted bucket", func() error {
		head, err := s.gateway.sdk.HeadObject(s.ctx, &s3.HeadObjectInput{Bucket: new(vault), Key: &key}, s.gateway.anyNode)
		if err == nil && head.ServerSideEncryption == "" {
			err = fmt.Errorf("%s is not encrypted", key)
		}
		return err
	})
	stored, err := s.listVersions(vault, key)
	if err != nil {
		return err
	}
	s.vet("changing "+key, s.displace(rng, key, object.InodeID(o.Inode)))
	const rule = "mount retention has not kept a version"
	if err := s.attemptDeletion(rng, vault, key, stored[0].ID); !object.IsKind(err, object.KindPermission) && !s.isTransient(err) {
		s.failf(rule, "deleting %s of %s: %v", stored[0].ID, key, err)
	}
	found, err := s.readVersion(vault, key, stored[0].ID)
	if err == nil && found.data != data {
		s.failf(rule, "%s has %s, want %s", key, model.Describe(found.data), model.Describe(data))
	}
	return err
}

// displace takes a file's content from its key. It asks for no version.
func (s *site) displace(rng *rand.Rand, key string, file object.InodeID) (err error) {
	switch rng.IntN(4) {
	case 0:
		_, _, err = s.admin.Write(s.ctx, file, 0, strings.NewReader("x"), api.WriteOptions{})
	case 1:
		_, _, err = s.admin.WriteRanges(s.ctx, file, []api.Range{{Length: 1}, {Offset: 2, Length: 1}}, []byte("xy"), api.SetAttr{})
	case 2:
		err = s.admin.RenameObject(s.ctx, vault, key, api.Target{Bucket: inbox, Key: api.Name(key)})
	default:
		err = s.admin.Delete(s.ctx, vault, key, api.Conditions{})
	}
	return err
}

// deleteRetained deletes a version despite a governance retention.
func (s *site) deleteRetained(bucket, key, id string) error {
	_, err := s.gateway.sdk.DeleteObject(s.ctx,
		&s3.DeleteObjectInput{Bucket: &bucket, Key: &key, VersionId: &id, BypassGovernanceRetention: new(true)}, s.gateway.anyNode)
	return fromS3(err)
}

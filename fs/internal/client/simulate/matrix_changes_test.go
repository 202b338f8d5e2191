package simulate

import (
	"cmp"
	"strings"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ways are how each API makes a change, or nil if it cannot.
type ways struct{ s3, rest, mount func(*cell) error }

// change is a row of the matrix.
type change struct {
	name string
	// files are put first, in order: "f=text", a directory "d/", a link "g=@f", or "other:f=text".
	files string
	ways
}

var twoChunks = strings.Repeat("large ", 12_000)

var changes = []change{
	{"create", "", create("f", "new")},
	{"create two chunks", "", create("f", twoChunks)},
	{"overwrite", "f=old", overwrite("f", "new")},
	{"overwrite again", "f=older f=old", overwrite("f", "new")},
	{"overwrite a link", "f=old g=@f", overwrite("g", "new")},
	{"open without a write", "f=old", touch("f")},
	{"append", "f=old", appendTo("f", "+new")},
	{"truncate", "f=old", setAttr("f", api.SetAttr{Size: new(int64(1))})},
	{"chmod", "f=old", setAttr("f", api.SetAttr{Mode: new(uint32(0o600))})},
	{"delete", "f=old", remove("f")},
	{"delete and create", "f=old", inOrder(remove("f"), create("f", "new"))},
	{"delete a link and append", "f=old g=@f", inOrder(remove("g"), appendTo("f", "+new"))},
	{"delete an open file", "f=old", removeBetweenWrites("f")},
	{"delete a new open file", "", removeBetweenWrites("new")},
	{"upload in parts", "f=old", upload("f", "new")},
	{"copy", "f=old", copyFrom(bucket, "f", "g")},
	{"copy from another bucket", "other:f=outside", copyFrom(otherBucket, "f", "g")},
	{"rename", "f=old", moveFrom(bucket, "f", "g")},
	{"rename over a file", "f=old g=replaced", moveFrom(bucket, "f", "g")},
	{"rename into a directory", "f=old d/", moveFrom(bucket, "f", "d/f")},
	{"rename from another bucket", "other:f=outside", moveFrom(otherBucket, "f", "g")},
	{"save as rsync does", "f=old", inOrder(create("tmp", "new"), moveFrom(bucket, "tmp", "f"))},
	{"save as vim does", "f=old", inOrder(moveFrom(bucket, "f", "f~"), create("f", "new"), remove("f~"))},
	{"exchange", "f=one g=two", rename("f", "g", true)},
	{"link", "f=old", linkFrom(bucket, "f", "g")},
	{"link into a directory", "f=old d/", linkFrom(bucket, "f", "d/f")},
	{"link from another bucket", "other:f=outside", linkFrom(otherBucket, "f", "g")},
	{"symlink", "", symlink("f", "target")},
	{"mkdir", "", mkdir("d")},
	{"rmdir", "d/", rmdir("d")},
	{"rename a directory", "d/ d/f=old", rename("d/", "e/", false)},
	{"delete the latest version", "f=older f=old", deleteVersion("f", latest)},
	{"overwrite and delete that version", "f=old", inOrder(put("f", "new"), deleteVersion("f", latest))},
	{"delete the oldest version", "f=older f=old", deleteVersion("f", oldest)},
	{"restore the oldest version", "f=older f=old", restoreVersion("f", oldest)},
	{"overwrite and restore a snapshot", "f=old", undone(overwrite("f", "new"))},
}

// inOrder stops at the first error. It has the APIs that all of the parts have.
func inOrder(first ways, rest ...ways) ways {
	then := func(a, b func(*cell) error) func(*cell) error {
		if a == nil || b == nil {
			return nil
		}
		return func(c *cell) error {
			if err := a(c); err != nil {
				return err
			}
			return b(c)
		}
	}
	for _, w := range rest {
		first = ways{then(first.s3, w.s3), then(first.rest, w.rest), then(first.mount, w.mount)}
	}
	return first
}

// onMount adds the way of a mount.
func (w ways) onMount(do func(*cell, *program)) ways {
	w.mount = func(c *cell) error {
		do(c, c.mounted)
		return c.mounted.failure
	}
	return w
}

func put(name, data string) ways {
	return ways{s3: func(c *cell) error {
		return errorOf(c.s3.PutObject(c.ctx, &s3.PutObjectInput{Bucket: new(bucket), Key: new(c.key(name)), Body: strings.NewReader(data)}))
	}, rest: func(c *cell) error {
		return errorOf(c.rest.Put(c.ctx, bucket, c.key(name), strings.NewReader(data), api.PutOptions{}))
	}}
}

func create(name, data string) ways {
	return put(name, data).onMount(func(c *cell, p *program) {
		p.find(c.at(name))
		p.create(c.at(name), func(d descriptor) { d.write(data, false) })
	})
}

func overwrite(name, data string) ways {
	return put(name, data).onMount(func(c *cell, p *program) {
		p.open(c.at(name), syscall.O_WRONLY|syscall.O_TRUNC, func(d descriptor) { d.write(data, false) })
	})
}

func touch(name string) ways {
	return ways{}.onMount(func(c *cell, p *program) {
		p.open(c.at(name), syscall.O_WRONLY, func(d descriptor) { p.count(p.core.Close(c.ctx, p, d.handle, owner)) })
	})
}

// removeBetweenWrites opens or creates a file, and appends to it before and after its removal.
func removeBetweenWrites(name string) ways {
	return ways{}.onMount(func(c *cell, p *program) {
		use := func(d descriptor) {
			_, before := p.core.Write(c.ctx, d.handle, content.Write{Data: []byte("+before"), Append: true})
			p.unlink(c.at(name))
			_, after := p.core.Write(c.ctx, d.handle, content.Write{Data: []byte("+after"), Append: true})
			p.count(cmp.Or(before, after, p.core.Close(c.ctx, p, d.handle, owner)))
		}
		if at := c.at(name); p.list(at.Dir)[name] == 0 {
			p.create(at, use)
		} else {
			p.open(at, syscall.O_WRONLY|syscall.O_APPEND, use)
		}
	})
}

func appendTo(name, data string) ways {
	return ways{}.onMount(func(c *cell, p *program) {
		p.open(c.at(name), syscall.O_WRONLY|syscall.O_APPEND, func(d descriptor) {
			_, err := p.core.Write(c.ctx, d.handle, content.Write{Data: []byte(data), Append: true})
			p.count(cmp.Or(err, p.core.Close(c.ctx, p, d.handle, owner)))
		})
	})
}

func setAttr(name string, a api.SetAttr) ways {
	return ways{rest: func(c *cell) error {
		return errorOf(c.rest.SetAttributes(c.ctx, bucket, c.key(name), a))
	}}.onMount(func(c *cell, p *program) {
		p.count(errorOf(p.core.SetAttr(c.ctx, p, p.lookup(c.at(name)), client.AttrChange{SetAttr: a})))
	})
}

func removeFrom(from, name string) ways {
	return ways{s3: func(c *cell) error {
		return errorOf(c.s3.DeleteObject(c.ctx, &s3.DeleteObjectInput{Bucket: &from, Key: new(c.key(name))}))
	}, rest: func(c *cell) error {
		return c.rest.Delete(c.ctx, from, c.key(name), api.Conditions{})
	}}
}

func remove(name string) ways {
	return removeFrom(bucket, name).onMount(func(c *cell, p *program) { p.unlink(c.at(name)) })
}

func upload(name, data string) ways {
	return ways{s3: func(c *cell) error {
		u, err := c.s3.CreateMultipartUpload(c.ctx, &s3.CreateMultipartUploadInput{Bucket: new(bucket), Key: new(c.key(name))})
		if err != nil {
			return err
		}
		first := new(int32(1))
		part, err := c.s3.UploadPart(c.ctx, &s3.UploadPartInput{Bucket: u.Bucket, Key: u.Key, UploadId: u.UploadId, PartNumber: first, Body: strings.NewReader(data)})
		if err != nil {
			return err
		}
		return errorOf(c.s3.CompleteMultipartUpload(c.ctx, &s3.CompleteMultipartUploadInput{Bucket: u.Bucket, Key: u.Key, UploadId: u.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: first, ETag: part.ETag}}}}))
	}, rest: func(c *cell) error {
		u, err := c.rest.CreateUpload(c.ctx, bucket, c.key(name), api.PutOptions{})
		if err != nil {
			return err
		}
		part, err := c.rest.PutPart(c.ctx, bucket, c.key(name), u.ID, 1, strings.NewReader(data), int64(len(data)))
		if err != nil {
			return err
		}
		return errorOf(c.rest.CompleteUpload(c.ctx, bucket, c.key(name), u.ID, []api.Part{part}, api.Conditions{}))
	}}
}

// ifMounted is onMount for a file that comes from a bucket, since the mounts show only one.
func (w ways) ifMounted(from string, do func(*cell, *program)) ways {
	if from != bucket {
		return w
	}
	return w.onMount(do)
}

func copyFrom(from, name, to string) ways {
	return ways{s3: func(c *cell) error {
		return errorOf(c.s3.CopyObject(c.ctx, &s3.CopyObjectInput{Bucket: new(bucket), Key: new(c.key(to)), CopySource: new(from + "/" + c.key(name))}))
	}, rest: func(c *cell) error {
		return errorOf(c.rest.Copy(c.ctx, from, c.key(name), c.target(to), api.Conditions{}))
	}}.ifMounted(from, func(c *cell, p *program) {
		p.open(c.at(name), syscall.O_RDONLY, func(source descriptor) {
			p.create(c.at(to), func(d descriptor) {
				_, err := p.core.Copy(c.ctx, p, source.handle, client.Reading{}, d.handle, 0, 1<<20)
				p.count(cmp.Or(err, p.core.Close(c.ctx, p, d.handle, owner)))
			})
		})
	})
}

// moveFrom is a copy and a deletion for S3.
func moveFrom(from, name, to string) ways {
	return ways{s3: inOrder(copyFrom(from, name, to), removeFrom(from, name)).s3, rest: func(c *cell) error {
		return c.rest.RenameObject(c.ctx, from, c.key(name), c.target(to))
	}}.ifMounted(from, func(c *cell, p *program) {
		p.find(c.at(to))
		p.rename(c.at(name), c.at(to))
	})
}

// rename is for what S3 cannot move.
func rename(name, to string, exchange bool) ways {
	return ways{rest: func(c *cell) error {
		return c.rest.RenameObject(c.ctx, bucket, c.key(name), api.Target{Key: api.Name(c.key(to)), Exchange: exchange})
	}}.onMount(func(c *cell, p *program) {
		source, target := c.at(strings.TrimSuffix(name, "/")), c.at(strings.TrimSuffix(to, "/"))
		p.find(source)
		p.find(target)
		p.count(p.core.Rename(c.ctx, source, target, api.RenameFlags{Exchange: exchange}))
	})
}

func linkFrom(from, name, to string) ways {
	return ways{rest: func(c *cell) error {
		return c.rest.LinkObject(c.ctx, from, c.key(name), c.target(to))
	}}.ifMounted(from, func(c *cell, p *program) { p.enter(p.core.Link(c.ctx, p.lookup(c.at(name)), c.at(to))) })
}

// symlink makes one through S3 as s3fs-fuse does.
func symlink(name, target string) ways {
	return ways{s3: func(c *cell) error {
		return errorOf(c.s3.PutObject(c.ctx, &s3.PutObjectInput{Bucket: new(bucket), Key: new(c.key(name)), Body: strings.NewReader(target),
			Metadata: map[string]string{"mode": "41471"}}))
	}}.onMount(func(c *cell, p *program) {
		p.make(c.at(name), api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: api.Name(target)})
	})
}

func mkdir(name string) ways {
	return put(name+"/", "").onMount(func(c *cell, p *program) { p.mkdir(c.at(name)) })
}

func rmdir(name string) ways {
	return removeFrom(bucket, name+"/").onMount(func(c *cell, p *program) {
		p.find(c.at(name))
		p.count(p.core.Rmdir(c.ctx, c.at(name)))
	})
}

func latest(versions []api.Version) string { return versions[0].ID }
func oldest(versions []api.Version) string { return versions[len(versions)-1].ID }

func deleteVersion(name string, which func([]api.Version) string) ways {
	return ways{s3: func(c *cell) error {
		return errorOf(c.s3.DeleteObject(c.ctx, &s3.DeleteObjectInput{Bucket: new(bucket), Key: new(c.key(name)), VersionId: new(which(c.versions(name)))}))
	}, rest: func(c *cell) error {
		return c.rest.DeleteVersion(c.ctx, bucket, c.key(name), which(c.versions(name)))
	}}
}

func restoreVersion(name string, which func([]api.Version) string) ways {
	return ways{s3: func(c *cell) error {
		source := bucket + "/" + c.key(name) + "?versionId=" + which(c.versions(name))
		return errorOf(c.s3.CopyObject(c.ctx, &s3.CopyObjectInput{Bucket: new(bucket), Key: new(c.key(name)), CopySource: &source}))
	}, rest: func(c *cell) error {
		return errorOf(c.rest.Restore(c.ctx, bucket, c.key(name), which(c.versions(name))))
	}}
}

// undone makes a change after a snapshot, and has root restore that.
func undone(w ways) ways {
	return inOrder(ways{rest: func(c *cell) error {
		return errorOf(c.admin.CreateSnapshot(c.ctx, bucket, "before"))
	}}, w, ways{rest: func(c *cell) error {
		return errorOf(c.admin.RestoreSnapshot(c.ctx, bucket, "before", api.RestoreOptions{Path: c.prefix, NoUndo: true}, func(api.RestoreProgress) {}))
	}})
}

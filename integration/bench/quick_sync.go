package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// syncLine is the name by which -only selects measureSync.
const syncLine = "Go tree: bucketdb sync, and rclone to MinIO"

// measureSync uploads the Go tree into an empty bucket, with "bucketdb sync" to one node and with
// "rclone sync" to MinIO. All four programs have their default settings.
func (c *comparison) measureSync() error {
	minio, err := minIO.find()
	rclone, rcloneErr := exec.LookPath("rclone")
	if err = errors.Join(err, rcloneErr); err != nil {
		fmt.Printf("%s: not measured: %v\n\n", syncLine, err)
		return nil
	}
	goroot, err := exec.CommandContext(c.ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return err
	}
	tree := filepath.Join(strings.TrimSpace(string(goroot)), "src")
	if c.short {
		tree = filepath.Join(tree, c.subtree)
	}
	files, err := readTree(tree)
	if err != nil {
		return err
	}
	c.phase("build and input")
	var ours, theirs []float64
	for round := range c.repeat {
		took, err := c.syncToNode(tree, round, files)
		if err != nil {
			return err
		}
		c.phase(fmt.Sprintf("bucketdb sync: %.1f s", took.Seconds()))
		ours = append(ours, took.Seconds())
		if took, err = c.syncToMinIO(tree, minio, rclone); err != nil {
			return err
		}
		c.phase(fmt.Sprintf("rclone sync: %.1f s", took.Seconds()))
		theirs = append(theirs, took.Seconds())
	}
	fmt.Printf("%s, %d files of %s: %.1f s and %.1f s, ratio %.2f (goal: at most 0.5)\n\n",
		syncLine, files, tree, median(ours), median(theirs), median(ours)/median(theirs))
	return nil
}

// readTree brings a tree into the page cache, and counts its regular files.
func readTree(tree string) (files int, err error) {
	err = filepath.WalkDir(tree+"/", func(path string, e os.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			files++
			_, err = os.ReadFile(path)
		}
		return err
	})
	return files, err
}

func (c *comparison) syncToNode(tree string, round, files int) (took time.Duration, err error) {
	d, err := c.deploy(fmt.Sprint("sync-", round), c.binary, 1)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	url := d.Nodes[0].URL()
	if err := createBucket(url, "tree"); err != nil {
		return 0, err
	}
	if took, err = c.timeCommand(nil, c.binary, "sync", "--endpoint", url, tree, "bd://tree"); err != nil {
		return 0, err
	}
	names, err := exec.CommandContext(c.ctx, c.binary, "find", "--endpoint", url, "bd://tree", "--type", "f").Output()
	if found := bytes.Count(names, []byte("\n")); err == nil && found != files {
		err = fmt.Errorf("the bucket has %d of %d files", found, files)
	}
	return took, err
}

func (c *comparison) syncToMinIO(tree, minio, rclone string) (time.Duration, error) {
	server, err := c.startPeer(minIO, minio)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", minIO.name, err)
	}
	defer server.stop()
	return c.timeCommand([]string{"RCLONE_CONFIG=" + os.DevNull, "RCLONE_S3_PROVIDER=Minio", "RCLONE_S3_ENDPOINT=http://127.0.0.1:" + server.ports[0],
		"RCLONE_S3_ACCESS_KEY_ID=" + bareKey, "RCLONE_S3_SECRET_ACCESS_KEY=" + peerSecret}, rclone, "sync", tree, ":s3:new/tree")
}

// timeCommand runs a program with no other environment than env, so that no setting of the user
// applies.
func (c *comparison) timeCommand(env []string, program string, args ...string) (time.Duration, error) {
	if err := c.syncDisk(); err != nil {
		return 0, err
	}
	cmd := exec.CommandContext(c.ctx, program, args...)
	cmd.Env = append(env, "HOME="+c.dir)
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return time.Since(start), nil
}

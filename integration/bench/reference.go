package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gin-gonic/gin"
	gofs "github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// reference is what this program does when it is started as one of the things that we compare with:
// "http ADDRESS" answers constant bytes, to REST through gin and to S3 through net/http, and
// "loopback DIR" is go-fuse's loopback of DIR/data on DIR/mnt. "synced DIR" is that below a syncedFS,
// and "log FILE" commits for it.
func reference(kind, arg string) error {
	switch kind {
	case "http":
		gin.SetMode(gin.ReleaseMode)
		constants, rest, mux := constantObjects(), gin.New(), http.NewServeMux()
		rest.Any("/*path", gin.WrapF(constants))
		mux.Handle("/", rest)
		mux.Handle("/"+s3Bucket, verified(constants))
		mux.Handle("/"+s3Bucket+"/", verified(constants))
		return http.ListenAndServe(arg, mux)
	case logReference:
		return serveLog(arg)
	case string(loopback), string(syncedLoopback):
		root, err := gofs.NewLoopbackRoot(filepath.Join(arg, "data"))
		if err != nil {
			return err
		}
		second := time.Second
		o := &gofs.Options{AttrTimeout: &second, EntryTimeout: &second}
		o.MaxWrite, o.DirectMount, o.Options = 1<<20, true, []string{"default_permissions"}
		o.DisabledCapabilities = fuse.CAP_PASSTHROUGH // with it, reads and writes would not go through FUSE
		// go-fuse logs each reply that is too large to splice, and then sends it as a copy.
		o.MountOptions.Logger = log.New(io.Discard, "", 0)
		served := gofs.NewNodeFS(root, o)
		if role(kind) == syncedLoopback {
			if served, err = newSyncedFS(served, filepath.Join(arg, "log")); err != nil {
				return err
			}
		}
		s, err := fuse.NewServer(served, filepath.Join(arg, "mnt"), &o.MountOptions)
		if err != nil {
			return err
		}
		go s.Serve()
		if err := s.WaitMount(); err != nil {
			return err
		}
		s.Wait()
		return nil
	}
	return fmt.Errorf("there is no reference %q", kind)
}

// startReference runs one and returns how to end it.
func startReference(kind, arg string) (stop func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, "reference", kind, arg)
	cmd.Stderr = os.Stderr
	return startChild(cmd)
}

// startChild runs a program that ends with this one, and returns how to end it before.
func startChild(cmd *exec.Cmd) (stop func(), err error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()         // killed is not an error here
	}, nil
}

// startBareHTTP makes t the servers that store nothing.
func (b *bench) startBareHTTP(t *target) error {
	address, err := harness.FreeAddress()
	if err != nil {
		return err
	}
	stop, err := startReference("http", address)
	if err != nil {
		return err
	}
	t.stop = func() error { stop(); return nil }
	t.connect = map[string]func() (*frontend, error){
		s3API: func() (*frontend, error) {
			return b.s3Frontend(api.Credentials{AccessKey: bareKey, SecretKey: bareKey}, address), nil
		},
		restAPI: func() (*frontend, error) { return restFrontend(nil, "http://"+address), nil },
	}
	return harness.Poll(b.ctx, time.Minute, func() error {
		c, err := net.Dial("tcp", address)
		if err == nil {
			err = c.Close()
		}
		return err
	})
}

// startLoopback mounts dir/data on dir/mnt by go-fuse's loopback.
func startLoopback(ctx context.Context, kind role, dir string) (stop func(), err error) {
	for _, d := range []string{"data", "mnt"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			return nil, err
		}
	}
	end, err := startReference(string(kind), dir)
	if err != nil {
		return nil, err
	}
	mnt := filepath.Join(dir, "mnt")
	stop = func() {
		_ = syscall.Unmount(mnt, syscall.MNT_DETACH) // it may not be mounted
		end()
	}
	err = harness.Poll(ctx, 10*time.Second, func() error {
		if !harness.Mounted(mnt) {
			return fmt.Errorf("%s is not mounted", mnt)
		}
		return nil
	})
	if err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// bareKey is the only access key of the reference, and its secret.
const bareKey = "bench"

// verified checks signatures and bodies as the gateway does.
func verified(next http.HandlerFunc) http.HandlerFunc {
	v := &sigv4.Verifier{Secret: func(context.Context, string) (string, error) { return bareKey, nil }}
	return func(w http.ResponseWriter, r *http.Request) {
		signed, err := v.Verify(r)
		if err == nil {
			var body *sigv4.Body
			if body, err = signed.Body(r); err == nil {
				_, err = io.Copy(io.Discard, body)
			}
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		next(w, r)
	}
}

// constantObjects answers every request with constants: an object's name begins with its size.
func constantObjects() http.HandlerFunc {
	data, sums := noise(largeSize), map[int]string{}
	for _, size := range []int{smallSize, middleSize, largeSize} {
		sums[size] = crcOf(data[:size])
	}
	var page strings.Builder
	page.WriteString(`<?xml version="1.0" encoding="UTF-8"?><ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>names</Name><IsTruncated>false</IsTruncated>`)
	for i := range listed {
		fmt.Fprintf(&page, `<Contents><Key>%04d</Key><LastModified>2026-01-02T03:04:05.000Z</LastModified><ETag>&#34;9dd4e461268c8034f5c8564e155c67a6&#34;</ETag><Size>1</Size><StorageClass>STANDARD</StorageClass></Contents>`, i)
	}
	page.WriteString(`</ListBucketResult>`)
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // the client notices an error
		begin, _, _ := strings.Cut(path.Base(r.URL.Path), "-")
		size, err := strconv.Atoi(begin)
		switch {
		case r.Method == http.MethodPut:
			w.Header().Set("Etag", `"x"`)
		case err != nil:
			w.Header().Set("Content-Type", "application/xml")
			_, _ = io.WriteString(w, page.String()) // who is gone is gone
		default:
			w.Header().Set("Etag", `"x"`)
			w.Header().Set("Content-Length", begin)
			w.Header().Set("X-Amz-Checksum-Crc32", sums[size])
			_, _ = w.Write(data[:size])
		}
	}
}

//go:build linux

package csidriver

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/skshohagmiah/bucketdb/internal/keeper"
)

const (
	mountedMessage = "mounted" // what a mount logs once it is usable
	// offerKey, in a request's PublishContext, says that it is from a mounter which has the mount.
	offerKey = "bucketdb.offer"
	// killWait bounds the wait for a killed mount.
	killWait  = 10 * time.Second
	exitUsage = 2 // its exit status for a bad option
)

// mountProcess is the keeper of a mount. It exits when its directory is unmounted, or another has taken it.
type mountProcess struct {
	publication
	cmd    *exec.Cmd
	exited chan struct{}
	key    *keyFile // nil for an anonymous mount
	device uint64   // of its filesystem
	// request is the one that has mounted it, with the current Secret.
	request atomic.Pointer[csi.NodePublishVolumeRequest]
}

// offer returns the request with which another mounter takes the mount over.
func (p *mountProcess) offer() *csi.NodePublishVolumeRequest {
	r := proto.CloneOf(p.request.Load())
	r.PublishContext = map[string]string{offerKey: "true"}
	return r
}

// startMount returns once the mount is usable or has failed. The end of ctx kills it.
func startMount(ctx context.Context, command []string, want publication, secrets map[string]string, log *slog.Logger) (*mountProcess, error) {
	id := want.volume.id()
	log = log.With("volume", id, "dir", want.dir)
	level := "info" // at least, for mountedMessage
	if log.Enabled(ctx, slog.LevelDebug) {
		level = "debug"
	}
	key, err := newKeyFile(secrets)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, command[0], slices.Concat(command[1:], []string{
		"--log-format=json", "--log-level=" + level, "--allow-other", "--guarded", "--load-balancer",
		"--options=" + want.options, "--", id, want.dir})...)
	cmd.Env = mountEnvironment()
	key.passTo(cmd)
	output, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		key.close()
		return nil, status.Error(codes.Internal, err.Error())
	}
	p, mounted := &mountProcess{publication: want, cmd: cmd, exited: make(chan struct{}), key: key}, make(chan struct{})
	var complaint string // valid once it has exited
	go func() {
		defer close(p.exited)
		defer key.close()
		complaint = relayLog(ctx, output, log, sync.OnceFunc(func() { close(mounted) }))
		if err := cmd.Wait(); err != nil {
			log.Error("the mount has exited", "error", err)
		}
	}()
	select {
	case <-mounted:
		if p.device, err = deviceOf(unix.AT_FDCWD, want.dir); err != nil {
			log.Warn("cannot inspect the new mount", "error", err)
		}
		go p.abortIfWedged(log)
		return p, nil
	case <-p.exited:
	}
	if cmd.ProcessState.ExitCode() == exitUsage {
		return nil, invalid("%s", complaint)
	}
	return nil, status.Errorf(codes.Internal, "the mount ended with %v: %s", cmd.ProcessState, complaint)
}

// mountEnvironment is this process's environment without its settings and credentials.
func mountEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return strings.HasPrefix(name, "BUCKETDB_") && name != keeper.ScoreEnv || name == "HOME" || name == "XDG_CONFIG_HOME"
	})
}

// relayLog copies a mount's JSON log until it ends, and calls mounted when the log says so. It
// returns the first line of another form that is no warning: the error that the mount exited with.
func relayLog(ctx context.Context, output io.Reader, log *slog.Logger, mounted func()) (complaint string) {
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return complaint
		}
		var record struct {
			Level slog.Level
			Msg   string
		}
		var fields map[string]json.RawMessage
		if json.Unmarshal(line, &record) != nil || json.Unmarshal(line, &fields) != nil {
			record.Level, record.Msg = slog.LevelError, strings.TrimSpace(string(line))
			if strings.HasPrefix(record.Msg, "bucketdb: warning: ") {
				record.Level = slog.LevelWarn
			} else if complaint == "" {
				complaint = record.Msg
			}
		}
		var attrs []slog.Attr
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			if !slices.Contains([]string{slog.TimeKey, slog.LevelKey, slog.MessageKey, "dir"}, key) {
				value := string(fields[key])
				_ = json.Unmarshal(fields[key], &value) // unquotes a string, and leaves the rest
				attrs = append(attrs, slog.String(key, value))
			}
		}
		log.LogAttrs(ctx, record.Level, record.Msg, attrs...)
		if record.Msg == mountedMessage {
			mounted()
		}
	}
}

// kill ends the process and its connection.
func (p *mountProcess) kill() error {
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-p.exited:
		return nil
	case <-time.After(killWait):
		return fmt.Errorf("the mount on %s was killed, but has not exited", p.dir)
	}
}

package check

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// This file keeps the job's record through restarts. Losing the record costs only time, so no
// failure here fails a check.

const (
	// recordName is the file under MetadataPath: the record in CBOR, and then its XXH64.
	recordName = "CHECK"
	// recordVersion must rise if a field changes its meaning. A file of another version is ignored.
	recordVersion = 1
	opRecord      = vfs.Op("check.record")
	// saveEvery is the least time between two writes while a check runs.
	saveEvery = time.Second
)

// record is what a node knows of the checks that it was asked for. What it refers to is immutable.
type record struct {
	Version    int
	Running    *Status
	Checkpoint []byte  // the encoded state of Running; empty before its first step
	Failed     *Status // the latest check, if it has failed or was canceled
	Last       *Status // the latest that is done
	Report     []byte  // of Last, encoded
}

func (r record) isRunning(id string) bool { return r.Running != nil && r.Running.ID == id }

// ended returns the record after its running check has ended with an encoded report, or with err.
func (r record) ended(report []byte, err error) record {
	s := *r.Running
	s.Ended = time.Now()
	r.Running, r.Checkpoint, r.Failed = nil, nil, nil
	if err != nil {
		s.ErrorKind, s.Error, r.Failed = object.KindOf(err), err.Error(), &s
	} else {
		r.Last, r.Report = &s, report
	}
	return r
}

func encode(v any) ([]byte, error) {
	mode, err := cbor.EncOptions{Time: cbor.TimeRFC3339Nano}.EncMode()
	if err != nil {
		return nil, err
	}
	return mode.Marshal(v)
}

// decode accepts the rows of a detail walk, and the names of files, which need not be UTF-8.
func decode(b []byte, v any) error {
	mode, err := cbor.DecOptions{MaxMapPairs: math.MaxInt32, UTF8: cbor.UTF8DecodeInvalid}.DecMode()
	if err != nil {
		return err
	}
	return mode.Unmarshal(b, v)
}

// Load reads the record. Call it once, before the node serves.
func (svc *Service) Load() {
	svc.job.wake, svc.job.unsaved, svc.job.changed = wait.NewSignal(), wait.NewSignal(), make(chan struct{})
	r, err := svc.readRecord()
	if err == nil {
		svc.job.record = r
	} else if !errors.Is(err, fs.ErrNotExist) {
		svc.Log.Warn("the progress and the last report of 'cluster check' are lost", "err", err)
	}
}

func (svc *Service) readRecord() (r record, _ error) {
	f, err := svc.FS.OpenFile(opRecord, filepath.Join(svc.MetadataPath, recordName), os.O_RDONLY, 0)
	if err != nil {
		return r, err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		return r, err
	}
	end := len(b) - 8
	if end < 0 || xxhash.Sum64(b[:end]) != binary.BigEndian.Uint64(b[end:]) {
		return r, object.Errorf(object.KindCorrupt, "the file %s is damaged", recordName)
	}
	if err = decode(b[:end], &r); err == nil && r.Version != recordVersion {
		err = object.Errorf(object.KindVersion, "the file %s has version %d", recordName, r.Version)
	}
	return r, err
}

// save writes a record. It logs its error. The caller
// must hold job.changing.
func (svc *Service) save(r record) error {
	r.Version = recordVersion
	b, err := encode(r)
	if err == nil {
		b = binary.BigEndian.AppendUint64(b, xxhash.Sum64(b))
		err = vfs.WriteBytes(svc.FS, opRecord, filepath.Join(svc.MetadataPath, recordName), 0o600, b)
	}
	svc.Background.LogFailure("saving the progress of a check", err)
	return err
}

// saveProgress saves the latest checkpoint of a check, unless that has ended.
func (svc *Service) saveProgress(id string) {
	svc.job.changing.Lock()
	defer svc.job.changing.Unlock()
	if r := svc.job.current(); r.isRunning(id) {
		_ = svc.save(r) // logged, and costs only progress
	}
}

// keepSaving saves the latest checkpoint in the background, until the returned function has returned.
func (svc *Service) keepSaving(ctx context.Context, id string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for wait.Sleep(ctx, saveEvery) == nil {
			select {
			case <-svc.job.unsaved:
				svc.saveProgress(id)
			case <-ctx.Done():
			}
		}
	}()
	return func() {
		cancel()
		<-stopped
	}
}

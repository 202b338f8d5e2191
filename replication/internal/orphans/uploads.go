package orphans

import (
	"bytes"
	"context"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NewUploadID makes the id of an upload of this process. Its first byte is random: files
// are spread over directories by it.
func (au *Auditor) NewUploadID() object.UploadID {
	u := types.RandomID()
	copy(u[uploadTag:], au.Cluster.Incarnation[uploadTag:])
	return u
}

// InProgress tells which uploads, of which something was seen before the call, may be under
// way. An upload belongs to a process, and that is in the control state before it uploads
// anything: where none there has its tag, the process has ended. Uploads of a node that
// does not answer may be under way.
func (au *Auditor) InProgress(ctx context.Context, uploads []object.UploadID) (map[object.UploadID]bool, error) {
	spared := map[object.UploadID]bool{}
	elsewhere := uploads[:0:0]
	for _, u := range uploads {
		if au.active.has(u) {
			spared[u] = true
		} else if !bytes.Equal(u[uploadTag:], au.Cluster.Incarnation[uploadTag:]) {
			elsewhere = append(elsewhere, u)
		}
	}
	if len(elsewhere) == 0 {
		return spared, nil
	}
	s, err := au.Coord.Control(ctx)
	if err != nil {
		return nil, err
	}
	for i := range s.Nodes {
		var its []object.UploadID
		for _, u := range elsewhere {
			if bytes.Equal(u[uploadTag:], s.Nodes[i].Incarnation[uploadTag:]) {
				its = append(its, u)
			}
		}
		// Of a node that is gone: others take over what it has, and cannot wait for it.
		if len(its) > 0 && s.Nodes[i].Life != control.NodeRemoved && !s.Nodes[i].Gone {
			au.AskUploads(ctx, &s.Nodes[i], its, spared)
		}
	}
	return spared, nil
}

// AskUploads adds those uploads that a node has under way, or all if it does not say.
func (au *Auditor) AskUploads(ctx context.Context, at *control.Node, uploads []object.UploadID, spared map[object.UploadID]bool) {
	ctx, cancel := context.WithTimeout(ctx, uploadsWait)
	defer cancel()
	for len(uploads) > 0 {
		some := uploads[:min(len(uploads), auditBatch)]
		uploads = uploads[len(some):]
		request := make([]byte, 0, len(some)*len(object.UploadID{}))
		for _, u := range some {
			request = append(request, u[:]...)
		}
		answer, err := au.Cluster.Net.Call(ctx, string(at.ID), cluster.MethodUploads, request)
		var active []bool
		if err == nil {
			active, err = decodeUploads(answer, at.Incarnation, len(some))
		}
		if err != nil {
			au.Log.Info("a node does not say what it uploads: such chunks are left alone", "node", at.ID, "uploads", len(some), "err", err)
		}
		for i, u := range some {
			if err != nil || active[i] {
				spared[u] = true
			}
		}
	}
}

// serveUploads answers askUploads: this process's incarnation, then one byte for each upload.
func (au *Auditor) serveUploads(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	const size = len(object.UploadID{})
	if len(request)%size != 0 || len(request) > auditBatch*size {
		return nil, object.Errorf(object.KindInvalid, "a question about uploads of %d bytes is none", len(request))
	}
	answer := append(make([]byte, 0, size+len(request)/size), au.Cluster.Incarnation[:]...)
	for ; len(request) > 0; request = request[size:] {
		b := byte(0)
		if au.active.has(object.UploadID(request[:size])) {
			b = 1
		}
		answer = append(answer, b)
	}
	return answer, nil
}

// decodeUploads reads what serveUploads wrote about count uploads of an incarnation. If
// another one answers, that has ended, with its uploads.
func decodeUploads(b []byte, of control.Incarnation, count int) ([]bool, error) {
	if len(b) != len(of)+count {
		return nil, object.Errorf(object.KindInternal, "an answer of %d bytes about %d uploads is none", len(b), count)
	}
	active := make([]bool, count)
	if control.Incarnation(b[:len(of)]) != of {
		return active, nil
	}
	for i, x := range b[len(of):] {
		active[i] = x != 0
	}
	return active, nil
}

// HandleCalls makes this node answer the calls of other nodes.
func (au *Auditor) HandleCalls() {
	au.Cluster.Net.HandleCall(cluster.MethodUploads, au.serveUploads)
}

// activeUploads are the uploads that this process has under way: the orphan
// audit leaves them alone (only to spare them; it would refuse them first).
type activeUploads struct {
	mu      sync.Mutex
	uploads map[object.UploadID]bool
}

func (a *activeUploads) set(u object.UploadID, on bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.uploads == nil {
		a.uploads = map[object.UploadID]bool{}
	}
	if on {
		a.uploads[u] = true
	} else {
		delete(a.uploads, u)
	}
}

func (a *activeUploads) has(u object.UploadID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.uploads[u]
}

// BeginUpload protects an upload's chunks from the audit until EndUpload.
func (au *Auditor) BeginUpload(u object.UploadID) { au.active.set(u, true) }

// EndUpload ends what BeginUpload began.
func (au *Auditor) EndUpload(u object.UploadID) { au.active.set(u, false) }

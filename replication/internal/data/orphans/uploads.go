package orphans

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// NewUploadID returns an ID for an upload by this process. Its first byte is random, because it
// selects the directory of the chunk files.
func (au *Auditor) NewUploadID() object.UploadID {
	u := types.RandomID()
	copy(u[incarnationOffset:], au.Cluster.Incarnation[incarnationOffset:])
	return u
}

// InProgress reports which uploads may still be in progress. Each must have started before the
// call. A process registers in the control state before it uploads, so an upload that matches no
// incarnation there has ended. Uploads of an unresponsive node count as in progress.
func (au *Auditor) InProgress(ctx context.Context, uploads []object.UploadID) (map[object.UploadID]bool, error) {
	inProgress := map[object.UploadID]bool{}
	remote := uploads[:0:0]
	for _, u := range uploads {
		if au.active.has(u) {
			inProgress[u] = true
		} else if !bytes.Equal(u[incarnationOffset:], au.Cluster.Incarnation[incarnationOffset:]) {
			remote = append(remote, u)
		}
	}
	if len(remote) == 0 {
		return inProgress, nil
	}
	s, err := au.Coord.Control(ctx)
	if err != nil {
		return nil, err
	}
	for i := range s.Nodes {
		var nodeUploads []object.UploadID
		for _, u := range remote {
			if bytes.Equal(u[incarnationOffset:], s.Nodes[i].Incarnation[incarnationOffset:]) {
				nodeUploads = append(nodeUploads, u)
			}
		}
		// Skip a node that is marked gone: those taking over its chunks cannot wait for it.
		if len(nodeUploads) > 0 && s.Nodes[i].Life != control.NodeRemoved && !s.Nodes[i].Gone {
			au.QueryUploads(ctx, &s.Nodes[i], nodeUploads, inProgress)
		}
	}
	return inProgress, nil
}

// QueryUploads adds to inProgress the uploads that a node reports as active, or all of them if the
// request fails.
func (au *Auditor) QueryUploads(
	ctx context.Context, node *control.Node, uploads []object.UploadID, inProgress map[object.UploadID]bool,
) {
	ctx, cancel := context.WithTimeout(ctx, uploadsTimeout)
	defer cancel()
	for len(uploads) > 0 {
		batch := uploads[:min(len(uploads), auditBatch)]
		uploads = uploads[len(batch):]
		request := make([]byte, 0, len(batch)*len(object.UploadID{}))
		for _, u := range batch {
			request = append(request, u[:]...)
		}
		response, err := au.Cluster.Net.Call(ctx, string(node.ID), member.MethodUploads, request)
		var active []bool
		if err == nil {
			active, err = decodeUploads(response, node.Incarnation, len(batch))
		}
		if err != nil {
			au.unanswered.Add(1)
			au.Log.Info("a node did not report its uploads; keeping their chunks",
				"node", node.ID, "uploads", len(batch), "err", err)
		}
		for i, u := range batch {
			if err != nil || active[i] {
				inProgress[u] = true
			}
		}
	}
}

// serveUploads responds to AskUploads with this process's incarnation and one byte per upload.
func (au *Auditor) serveUploads(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	const size = len(object.UploadID{})
	if len(request)%size != 0 || len(request) > auditBatch*size {
		return nil, object.Errorf(object.KindInvalid, "upload status request has an invalid length of %d bytes", len(request))
	}
	response := append(make([]byte, 0, size+len(request)/size), au.Cluster.Incarnation[:]...)
	for ; len(request) > 0; request = request[size:] {
		b := byte(0)
		if au.active.has(object.UploadID(request[:size])) {
			b = 1
		}
		response = append(response, b)
	}
	return response, nil
}

// decodeUploads decodes a response about count uploads of an incarnation. If a different
// incarnation responded, the expected one has ended, and so have its uploads.
func decodeUploads(b []byte, incarnation control.Incarnation, count int) ([]bool, error) {
	if len(b) != len(incarnation)+count {
		return nil, object.Errorf(object.KindInternal, "upload status response of %d bytes is invalid for %d uploads",
			len(b), count)
	}
	active := make([]bool, count)
	if control.Incarnation(b[:len(incarnation)]) != incarnation {
		return active, nil
	}
	for i, x := range b[len(incarnation):] {
		active[i] = x != 0
	}
	return active, nil
}

// HandleCalls registers the handler for upload status requests from other nodes.
func (au *Auditor) HandleCalls() {
	au.Cluster.Net.HandleCall(member.MethodUploads, au.serveUploads)
}

// activeUploads has the width of each of this process's uploads in progress.
type activeUploads struct {
	mu     sync.Mutex
	widths map[object.UploadID]int
}

func (a *activeUploads) has(u object.UploadID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.widths[u] != 0
}

// BeginUpload protects an upload's chunks from the audit, and their width from retirement, until
// EndUpload.
func (au *Auditor) BeginUpload(u object.UploadID, scheme object.Scheme) {
	au.active.mu.Lock()
	defer au.active.mu.Unlock()
	if au.active.widths == nil {
		au.active.widths = map[object.UploadID]int{}
	}
	au.active.widths[u] = scheme.Width()
}

// EndUpload ends the protection of BeginUpload.
func (au *Auditor) EndUpload(u object.UploadID) {
	au.active.mu.Lock()
	defer au.active.mu.Unlock()
	delete(au.active.widths, u)
}

// Uploads reports whether this process has an upload of a width in progress.
func (au *Auditor) Uploads(width int) bool {
	au.active.mu.Lock()
	defer au.active.mu.Unlock()
	return slices.Contains(slices.Collect(maps.Values(au.active.widths)), width)
}

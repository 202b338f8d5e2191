package mirror

import (
	"context"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/pace"
	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// retryFor is how long a round waits for a target that does not answer, and answerTimeout for one
	// request.
	retryFor      = 10 * time.Second
	answerTimeout = time.Minute
)

// peer is the target, as a source calls it. It is safe for concurrent use.
type peer struct {
	codec                  *codec
	client                 *api.Client
	source, remote, bucket string
	tls, allowUnencrypted  bool
	ofSite                 bool
	rate                   int64          // of the pacer
	pacer                  *pace.Pacer    // or nil
	debt                   credit.Account // to the limits of the remote's user
	sent                   atomic.Int64
}

func (svc *Service) dial(ctx context.Context, m *record, retryFor time.Duration) (*peer, error) {
	r, err := svc.remote(ctx, m.Remote)
	if err != nil {
		return nil, err
	}
	p := &peer{codec: svc.codec, source: svc.identity(m), remote: m.Remote, bucket: m.RemoteBucket, tls: usesTLS(r), allowUnencrypted: m.AllowUnencrypted}
	if p.ofSite, p.rate = m.OfSite, m.Rate; m.Rate > 0 && m.OfSite { // each node has an equal share
		p.pacer, p.rate = svc.sitePacer, max(1, m.Rate/int64(max(1, len(svc.Cluster.State().Plannable()))))
		p.pacer.SetRate(p.rate)
	} else if m.Rate > 0 {
		p.pacer = pace.New(m.Rate, 0)
	}
	first := int(crc32.ChecksumIEEE([]byte(m.Name))>>1) % len(r.Endpoints) // the buckets spread over the target's nodes
	r.Endpoints = slices.Concat(r.Endpoints[first:], r.Endpoints[:first])
	p.client, err = svc.connect(r, retryFor)
	return p, err
}

func (svc *Service) identity(m *record) string { return identityOf(svc.clusterID(), m.Bucket) }

func (p *peer) close() { p.client.Close() }

// mustEncrypt reports whether the target must encrypt what is to be sent. It fails if the way there would not.
func (p *peer) mustEncrypt(encrypted bool) (bool, error) {
	if !encrypted || p.allowUnencrypted {
		return false, nil
	}
	if !p.tls {
		return false, object.Errorf(object.KindInvalid,
			"the data is encrypted, but remote %s has an endpoint without TLS: use https, or pass --allow-unencrypted", p.remote)
	}
	return true, nil
}

// pause waits until the rates allow a request of size bytes. The target serves it on credit, because a
// body that it slowed down would outlast answerTimeout, or the timeout of a proxy.
func (p *peer) pause(ctx context.Context, req request, size int) error {
	if p.pacer != nil {
		if err := p.pacer.Wait(ctx, int64(size)); err != nil {
			return err
		}
	}
	if req.Apply == nil {
		return p.debt.AwaitCall(ctx)
	}
	return p.debt.AwaitData(ctx, 0)
}

// call sends a request. One that changes files is sent only once.
func (p *peer) call(ctx context.Context, req request) (*response, error) {
	req.Version, req.Source = wireVersion, p.source
	message, err := encode(p.codec, &req)
	if err == nil {
		err = p.pause(ctx, req, len(message))
	}
	if err != nil {
		return nil, err
	}
	p.sent.Add(int64(len(message)))
	answer, err := p.client.SendMirrorMessage(credit.With(ctx, &p.debt), p.bucket, message, req.Apply == nil)
	switch kind := object.KindOf(err); {
	case err == nil:
		progress.Note(ctx)
		target, err := decode[response](p.codec, answer)
		if err == nil && !target.History {
			return nil, errTooOld("target")
		}
		return target, err
	case kind == object.KindNotSupported:
		return nil, errTooOld("target")
	case kind == object.KindPermission && p.ofSite:
		return nil, object.Errorf(kind, "the target no longer takes bucket %s from this site: \"bucketdb mirror status\" there shows what it accepts", p.bucket)
	case kind == object.KindPermission:
		return nil, object.Errorf(kind, "bucket %s must exist at the target, and the remote's user needs the mirror role in it: %v", p.bucket, err)
	}
	return nil, err
}

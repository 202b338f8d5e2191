package mirror

import (
	"context"
	"fmt"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These messages are about all buckets. They have the version and the encoding of the others, and each
// may be repeated.

const (
	// maxSiteBuckets bounds the buckets that a target accepts.
	maxSiteBuckets = 10_000
	// maxConfiguration bounds a sealed configuration, which is one value of the metadata.
	maxConfiguration = 1000 << 10
)

// siteRequest is a source's message. Without an operation it asks for the target's state.
type siteRequest struct {
	Version int               `cbor:"1,keyasint"`
	Cluster control.ClusterID `cbor:"2,keyasint"`

	Confirm       *confirmRequest `cbor:"10,keyasint,omitempty"`
	Configuration []byte          `cbor:"11,keyasint,omitempty"` // sealed
	Offer         *offer          `cbor:"12,keyasint,omitempty"`
	Generation    uint64          `cbor:"13,keyasint,omitempty"` // of the users in Configuration
}

// confirmRequest lists the buckets that are being sent.
type confirmRequest struct {
	// Bases has the point that each still was at some time ago, or zero if it has changed.
	Bases map[object.InodeID]object.TxID `cbor:"1,keyasint"`
	Age   time.Duration                  `cbor:"2,keyasint,omitempty"`
	// Unsent has the names of all other buckets of the source. A source that omits Complete is too old.
	Unsent   map[object.InodeID]string `cbor:"3,keyasint,omitempty"`
	Complete bool                      `cbor:"4,keyasint,omitempty"`
}

// offer asks for a bucket's target, which is created if there is none.
type offer struct {
	Bucket    object.InodeID `cbor:"1,keyasint"`
	Name      string         `cbor:"2,keyasint"`
	Points    []object.TxID  `cbor:"3,keyasint,omitempty"` // from which the source can continue
	Every     time.Duration  `cbor:"4,keyasint"`
	Encrypted bool           `cbor:"5,keyasint,omitempty"` // the target must be
}

type siteResponse struct {
	Promoted bool `cbor:"1,keyasint,omitempty"`
	// Receipt is the SHA-256 of the latest configuration, before the request.
	Receipt []byte `cbor:"2,keyasint,omitempty"`
	// Unconfirmed has the listed buckets that are to be offered again (true), or whose target is not at that point.
	Unconfirmed map[object.InodeID]bool `cbor:"3,keyasint,omitempty"`
	// Name, Base and its Age are those of an offered bucket's target.
	Name string        `cbor:"4,keyasint,omitempty"`
	Base object.TxID   `cbor:"5,keyasint,omitzero"`
	Age  time.Duration `cbor:"6,keyasint,omitempty"`
	// Renamed has the new names of some of the listed buckets' targets.
	Renamed map[object.InodeID]string `cbor:"7,keyasint,omitempty"`
	History bool                      `cbor:"8,keyasint,omitempty"` // as in response
}

// identityOf names a bucket among those of all clusters, in messages. originOf does so in the REST API.
func identityOf(cluster control.ClusterID, bucket object.InodeID) string {
	return fmt.Sprintf("%s/%s", cluster, bucket)
}
func originOf(cluster control.ClusterID, bucket object.InodeID) string {
	return fmt.Sprintf("%x/%s", cluster[:], bucket)
}

func (svc *Service) clusterID() control.ClusterID { return svc.Cluster.State().Header.Cluster }

func (svc *Service) callSite(ctx context.Context, p *peer, req siteRequest) (*siteResponse, error) {
	req.Version, req.Cluster = wireVersion, svc.clusterID()
	message, err := encode(svc.codec, &req)
	if err == nil {
		message, err = p.client.SendSiteMessage(ctx, message)
	}
	if err != nil {
		return nil, err
	}
	target, err := decode[siteResponse](svc.codec, message)
	if err == nil && !target.History {
		return nil, errTooOld("target")
	}
	return target, err
}

func errSitePromoted() error {
	return object.Errorf(object.KindReadOnly, "the target's site has been promoted, and takes nothing more, so both sites are writable: "+
		"run \"bucketdb mirror demote '*'\" at the site that is no longer to serve")
}

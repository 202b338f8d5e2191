package delegations

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Client describes the mount behind a holder, for administrators. The mount states its session.
type Client struct {
	Session object.ClientID `cbor:"1,keyasint"`
	User    string          `cbor:"2,keyasint,omitempty"`
	Address string          `cbor:"3,keyasint,omitempty"`
}

// HolderInfo describes a holder at one node.
type HolderInfo struct {
	ID          namespace.HolderID `cbor:"1,keyasint"`
	Client      Client             `cbor:"2,keyasint"`
	Directories int                `cbor:"3,keyasint"`
	HasLease    bool               `cbor:"4,keyasint"`
}

// Stats counts what a node has done since it started.
type Stats struct {
	Grants, Recalls int64
	// Waits counts the entries and transfers that waited for a recall, and Waited sums their time.
	Waits  int64
	Waited time.Duration
	// Inodes is how many directories and files are delegated now.
	Inodes int
}

// Stats returns the node's counters.
func (svc *Service) Stats() Stats {
	t := svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	stats := t.stats
	stats.Inodes = t.inodes
	return stats
}

// Holders lists the holders of this node's delegations.
func (svc *Service) Holders() []HolderInfo {
	t := svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []HolderInfo
	for _, h := range t.holders {
		if h.ended {
			continue
		}
		info := HolderInfo{ID: h.id, Client: h.client, HasLease: h.hasLease(time.Now())}
		for _, s := range h.shares {
			for ino, d := range s.byInode {
				if ino == d.dir && d.recall == 0 && !d.isBranch() {
					info.Directories++
				}
			}
		}
		all = append(all, info)
	}
	return all
}

// Evict ends the delegations that this node has granted to a session, and reports whether there
// were any. A mount that is alive may ask for new ones.
func (svc *Service) Evict(session object.ClientID) (found bool) {
	t := svc.table
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.holders {
		if h.client.Session == session && !h.ended {
			t.end(h, time.Now())
			found = true
		}
	}
	return found
}

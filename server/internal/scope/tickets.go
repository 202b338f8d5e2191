package scope

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount may open a file without a request, and registers that only later. So it proves that it
// can have a file without a name open by the ticket that it got while the file had one.

// tickets issues and verifies the tickets of one request.
type tickets struct {
	mac       hash.Hash // nil until init, and in a cluster without labels
	user      string
	presented []api.Ticket
}

func (t *tickets) init(secret []byte, user string) {
	if secret != nil {
		t.mac, t.user = hmac.New(sha256.New, secret), user
	}
}

// of returns the user's ticket for a file, or 0 if there are none.
func (t *tickets) of(ino object.InodeID) api.Ticket {
	if t.mac == nil {
		return 0
	}
	t.mac.Reset()
	t.mac.Write(append(binary.BigEndian.AppendUint64(nil, uint64(ino)), t.user...))
	return api.Ticket(binary.BigEndian.Uint64(t.mac.Sum(nil)))
}

// issue returns the ticket that goes with an inode in a response, or 0. A noncurrent version gets
// none, because that would allow changing it.
func (t *tickets) issue(n *object.Inode) api.Ticket {
	if n.IsDir() || n.DraftOf != 0 || n.Nlink > 0 && n.Names() == 0 {
		return 0
	}
	return t.of(n.ID)
}

// admit reports whether the request has the ticket for a file.
func (t *tickets) admit(ino object.InodeID) bool {
	return t.mac != nil && len(t.presented) > 0 && slices.Contains(t.presented, t.of(ino))
}

// maxTickets is the most inodes that a request names in its path and body.
const maxTickets = 2

func parseTickets(h http.Header) ([]api.Ticket, error) {
	all := h.Values(api.HeaderTicket)
	if len(all) > maxTickets {
		return nil, object.Errorf(object.KindInvalid, "the request has %d %s headers: up to %d are allowed", len(all), api.HeaderTicket, maxTickets)
	}
	parsed := make([]api.Ticket, len(all))
	for i, text := range all {
		if err := parsed[i].UnmarshalText([]byte(text)); err != nil {
			return nil, err
		}
	}
	return parsed, nil
}

// FilterReferable returns those of the files on which the caller may take an open-file reference.
// That gives no access, so where labels are not trusted it takes a ticket or a label, and no hint.
func (g *Guard) FilterReferable(c *gin.Context, inos []object.InodeID, tickets map[api.ID]api.Ticket) (allowed []object.InodeID, _ error) {
	if !ReadsSome(c) {
		return inos, nil
	}
	if err := g.readLabels(c, inos...); err != nil {
		return nil, err
	}
	st := stateOf(c)
	for _, ino := range inos {
		l := st.labels[ino]
		ticketed := st.tickets.mac != nil && tickets[api.ID(ino)] == st.tickets.of(ino)
		if l.Inode == nil || l.Inode.Nlink == 0 && !ticketed {
			continue
		}
		ok := ticketed && l.Inode.Nlink > 0 && l.Marks.Covers(l.Inode.Home())
		for _, root := range l.Inode.Labels() {
			err := g.AllowBuckets(c, ino, auth.Read, []object.InodeID{root})
			if err != nil && !IsForbidden(err) {
				return nil, err
			}
			ok = ok || err == nil
		}
		if ok {
			allowed = append(allowed, ino)
		}
	}
	return allowed, nil
}

package users

import (
	"crypto/subtle"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/gin-gonic/gin"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// generatedKey matches "ID:SECRET" of api.NewCredentials. An administrator may choose any key, but a user
// must not take a meaningful ID, or swap a generated secret for a password.
var generatedKey = regexp.MustCompile(`^BD[A-Z2-7]{18}:[A-Z2-7]{40}$`)

// CheckGenerated refuses a key that api.NewCredentials could not have returned.
func CheckGenerated(id, secret string) error {
	if !generatedKey.MatchString(id + ":" + secret) {
		return object.Errorf(object.KindInvalid, "the new key must be random: BD and 18 characters from A-Z 2-7, with a secret of 40 such characters")
	}
	return nil
}

// listOwnKeys is GET /keys.
func (s *Service) listOwnKeys(c *gin.Context) error {
	users, err := s.Node.UsersNow(c.Request.Context())
	if err != nil {
		return err
	}
	out, who := api.OwnKeys{Keys: []api.AccessKey{}}, rest.Caller(c)
	if u := users.ByName[who.User]; s.Guard.Required(c) && u != nil && who.Session == nil {
		out.Keys, out.Current = userOf(u, nil).Keys, who.AccessKey
	}
	switch err := s.allowRotation(c, users); {
	case err == nil:
		out.MayRotate = true
	case object.IsKind(err, object.KindPermission):
		out.Refusal = err.Error()
	default:
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// allowRotation fails with KindPermission unless the caller may rotate its own keys.
func (s *Service) allowRotation(c *gin.Context, users *control.Users) error {
	who := rest.Caller(c)
	if !s.Guard.Required(c) {
		return object.Errorf(object.KindPermission, "this node does not require credentials from you, so it does not know which keys are yours")
	}
	if err := who.CheckPermanent("create an access key"); err != nil {
		return err
	}
	u := users.ByName[who.User]
	switch {
	case who.User == control.RootUser:
		return object.Errorf(object.KindPermission, "root's key is set on the nodes, by --root-credentials-file or by BUCKETDB_ROOT_USER and BUCKETDB_ROOT_PASSWORD")
	case u != nil && u.Role(object.RootInode) == control.RoleOwner, users.MayRotateKeys(u):
		return nil
	case u != nil && u.Guest:
		return object.Errorf(object.KindPermission, "this site stands by: rotate the keys of user %q at the site that serves", who.User)
	}
	return object.Errorf(object.KindPermission, "user %q may not rotate its own keys: an administrator can allow it with 'bucketdb user limit %s --rotate-keys yes'", who.User, who.User)
}

// rotateOwnKey is POST /keys/:key/rotation. The user is always the caller, so the control group finds
// no key of another user to replace.
func (s *Service) rotateOwnKey(c *gin.Context) error {
	ctx, in, malformed := rest.JSONMutation[api.KeyRotation](c, s.IO)
	users, err := s.Node.UsersNow(c.Request.Context()) // after the body, since the client decides how long that takes
	if err != nil {
		return err
	}
	if err := s.allowRotation(c, users); err != nil {
		return err
	}
	if malformed != nil {
		return malformed
	}
	old, err := httpx.DecodeName("access key", c.Param("key"))
	if err != nil {
		return err
	}
	who := rest.Caller(c)
	current, holder, found := users.Key(who.AccessKey)
	chosen := CheckGenerated(in.AccessKey, in.SecretKey)
	switch {
	case !found || holder.Name != who.User:
		return object.Errorf(object.KindUnauthenticated, "the access key %s has been removed", who.AccessKey)
	case old == "": // which would add a key
		return object.Errorf(object.KindInvalid, "name the access key to replace")
	case chosen != nil:
		return chosen
	case subtle.ConstantTimeCompare([]byte(in.CurrentSecret), []byte(current.Secret)) != 1:
		return object.Errorf(object.KindPermission, "the current secret is not that of access key %s", who.AccessKey)
	case !s.rotations.allow(who.User):
		return object.Errorf(object.KindOverload, "user %q has rotated too many keys: wait ten minutes", who.User)
	}
	s.IO.AuditDetail(c, "new_key", in.AccessKey)
	return s.IO.NoContent(c, s.Node.AddKey(ctx, who.User, in.AccessKey, in.SecretKey, old))
}

// rotationRates bound how often each user rotates a key at this node, because the control group
// remembers every replaced key for good. A user can replace all its keys at once, and then one every
// ten minutes. The zero value is ready for use.
type rotationRates struct {
	mu     sync.Mutex // guards byUser
	byUser map[string]*rate.Limiter
}

func (r *rotationRates) allow(user string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byUser == nil {
		r.byUser = map[string]*rate.Limiter{}
	}
	if r.byUser[user] == nil {
		r.byUser[user] = rate.NewLimiter(rate.Every(10*time.Minute), control.MaxKeysOfUser)
	}
	return r.byUser[user].Allow()
}

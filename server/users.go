package server

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listUsers is GET /users. Grants of buckets that are gone are not shown.
func (s adminAPI) listUsers(c *gin.Context) error {
	users, err := s.userStore.UsersNow(c.Request.Context())
	if err != nil {
		return err
	}
	buckets, err := s.bucketStore.Buckets(c.Request.Context())
	if err != nil {
		return object.WithOp(err, "users", "", "")
	}
	names := map[object.InodeID]string{object.RootInode: api.AllBuckets}
	for _, b := range buckets {
		names[b.Root] = b.Name
	}
	out := api.Users{Users: []api.User{}}
	for _, u := range users.ByName {
		out.Users = append(out.Users, userOf(u, names))
	}
	slices.SortFunc(out.Users, func(a, b api.User) int { return strings.Compare(a.Name, b.Name) })
	return s.writeJSON(c, http.StatusOK, out)
}

func userOf(u *control.User, buckets map[object.InodeID]string) api.User {
	out := api.User{Name: u.Name, Keys: make([]api.AccessKey, len(u.Keys)), Grants: []api.Grant{}}
	for i, k := range u.Keys {
		out.Keys[i] = api.AccessKey{ID: k.ID, Created: time.Unix(0, k.Created).UTC()}
	}
	for _, g := range u.Grants {
		if name, there := buckets[g.Bucket]; there {
			out.Grants = append(out.Grants, api.Grant{Bucket: api.Name(name), Role: g.Role.String()})
		}
	}
	return out
}

// addUser is POST /users.
func (s adminAPI) addUser(c *gin.Context) error {
	ctx, in, err := request[api.NewUser](c, s.Server)
	if err == nil {
		err = s.userStore.AddUser(ctx, in.Name)
	}
	if err != nil {
		return err
	}
	return s.noContent(c)
}

// removeUser is DELETE /users/:user.
func (s adminAPI) removeUser(c *gin.Context) error {
	name, err := httpx.DecodeName("user's name", c.Param("user"))
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err == nil {
		err = s.userStore.RemoveUser(ctx, name)
	}
	if err != nil {
		return err
	}
	return s.noContent(c)
}

// addKey is POST /users/:user/keys.
func (s adminAPI) addKey(c *gin.Context) error {
	name, err := httpx.DecodeName("user's name", c.Param("user"))
	if err != nil {
		return err
	}
	ctx, in, err := request[api.NewKey](c, s.Server)
	if err == nil {
		err = s.userStore.AddKey(ctx, name, in.AccessKey, in.SecretKey, in.Instead)
	}
	if err != nil {
		return err
	}
	return s.noContent(c)
}

// removeKey is DELETE /users/:user/keys/:key.
func (s adminAPI) removeKey(c *gin.Context) error {
	name, err := httpx.DecodeName("user's name", c.Param("user"))
	if err != nil {
		return err
	}
	id, err := httpx.DecodeName("access key", c.Param("key"))
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err == nil {
		err = s.userStore.RemoveKey(ctx, name, id)
	}
	if err != nil {
		return err
	}
	return s.noContent(c)
}

// grant is PUT /users/:user/grants.
func (s adminAPI) grant(c *gin.Context) error {
	name, err := httpx.DecodeName("user's name", c.Param("user"))
	if err != nil {
		return err
	}
	ctx, in, err := request[api.Grant](c, s.Server)
	if err != nil {
		return err
	}
	role, err := control.ParseRole(in.Role)
	if err != nil {
		return err
	}
	bucket := object.RootInode
	if in.Bucket != api.AllBuckets {
		b, err := s.bucketStore.Bucket(ctx, string(in.Bucket))
		if err != nil {
			return err
		}
		bucket = b.Root
	}
	if err := s.userStore.Grant(ctx, name, bucket, role); err != nil {
		return err
	}
	return s.noContent(c)
}

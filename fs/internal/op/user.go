package op

import "context"

// User is the local user behind a call. The zero value is an unknown one, who may be any.
type User uint32

// UserWithID returns the user with a uid. The highest is not valid, and gives the unknown user.
func UserWithID(uid uint32) User { return User(uid + 1) }

// MayBe reports whether two users can be the same.
func (u User) MayBe(other User) bool { return u == other || u == 0 || other == 0 }

type userKey struct{}

// WithUser returns a caller's context with a user.
func WithUser(ctx context.Context, u User) context.Context {
	return context.WithValue(ctx, userKey{}, u)
}

// UserOf returns the user of a caller's context, or of an operation. A frontend calls WithUser, or gives its
// contexts a method User.
func UserOf(ctx context.Context) User {
	if c, ok := ctx.(interface{ User() User }); ok {
		return c.User()
	}
	u, _ := ctx.Value(userKey{}).(User)
	return u
}

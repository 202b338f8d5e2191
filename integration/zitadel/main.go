// Command zitadel runs the certified OpenID Connect provider of github.com/zitadel/oidc on loopback,
// prints its issuer, and ends with its input. Its client "bucketdb" has the secret "secret". Opening
// a device flow's address signs the user "id1" in.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
)

// renewing is the example's storage, whose client may also refresh.
type renewing struct{ *storage.Storage }

func (s renewing) GetClientByClientID(ctx context.Context, id string) (op.Client, error) {
	c, err := s.Storage.GetClientByClientID(ctx, id)
	return renewingClient{c}, err
}

func (s renewing) CreateAccessAndRefreshTokens(ctx context.Context, r op.TokenRequest, current string) (string, string, time.Time, error) {
	if d, ok := r.(*op.DeviceAuthorizationState); ok { // the example records no client for a device
		r = &storage.AuthRequest{ApplicationID: d.ClientID, UserID: d.Subject, Scopes: d.Scopes}
	}
	return s.Storage.CreateAccessAndRefreshTokens(ctx, r, current)
}

type renewingClient struct{ op.Client }

func (renewingClient) GrantTypes() []oidc.GrantType {
	return []oidc.GrantType{oidc.GrantTypeDeviceCode, oidc.GrantTypeRefreshToken}
}

func main() {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	issuer := "http://" + l.Addr().String() + "/"
	store := renewing{storage.NewStorageWithClients(storage.NewUserStore(issuer), map[string]*storage.Client{"bucketdb": storage.DeviceClient("bucketdb", "secret")})}
	mux := http.NewServeMux()
	mux.Handle("/", exampleop.SetupServer(issuer, store, slog.New(slog.DiscardHandler), false))
	mux.HandleFunc("GET /device", func(w http.ResponseWriter, r *http.Request) {
		if err := store.CompleteDeviceAuthorization(r.Context(), r.FormValue("user_code"), "id1"); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	})
	go func() { log.Fatal(http.Serve(l, mux)) }()
	fmt.Println(issuer)
	_, _ = io.Copy(io.Discard, os.Stdin) // it never outlives its test
}

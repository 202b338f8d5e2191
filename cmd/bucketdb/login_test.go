package main

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The node refuses offline access, and gives links of 100 s.
func TestLoginWithoutOfflineAccessAndWhatItShortens(t *testing.T) {
	t.Parallel()
	end := time.Now().Add(time.Hour)
	s := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct {
			api.NewDeviceLogin
			api.NewSession
		}
		_ = json.NewDecoder(r.Body).Decode(&in) // a request for a link has no body
		switch out, kind := json.NewEncoder(w), object.KindNotSupported; {
		case in.Provider != "":
			_ = out.Encode(api.DeviceLogin{ExpiresIn: 60, Device: map[bool]string{true: "online", false: "offline"}[in.NoOfflineAccess]})
		case in.Device == "offline":
			w.Header().Set(api.HeaderError, kind.String())
			w.WriteHeader(api.Status(kind))
			_ = out.Encode(api.Problem{Kind: kind.String(), Message: "not_allowed"})
		case in.Device == "online":
			_ = out.Encode(api.Session{User: "corp:ana", Token: api.SessionTokenPrefix + "t", SecretKey: "s", Expires: end, ExpiresIn: 3600})
		default:
			_ = out.Encode(api.Share{Path: "/objects/box/f?X-Amz-Expires=100", Expires: end, Shortened: r.URL.Query().Get("share") != "100"})
		}
	}))
	defer s.Close()
	file := "--credentials-file=" + filepath.Join(t.TempDir(), "login")
	if code, out, errs := command(t, s.URL, "login", "corp", file); code != 0 || !strings.Contains(out, "corp:ana") || strings.Count(errs, "To sign in") != 2 {
		t.Fatalf("login exits with %d: %s%s", code, out, errs)
	}
	for args, warns := range map[string]bool{"share box/f --expires 7d": true, "share box/f --expires 100s": false, "token --expires 2h": true, "token --expires 1m": false} {
		if code, out, errs := command(t, s.URL, append(strings.Fields(args), file)...); code != 0 || out == "" || strings.Contains(errs, "earlier than asked") != warns {
			t.Errorf("%s exits with %d: %s%s", args, code, out, errs)
		}
	}
}

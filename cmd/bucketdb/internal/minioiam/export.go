// Package minioiam reads the file of "mc admin cluster iam export", and translates its access keys and
// policies into BucketDB's users, roles and bucket policies. A translation may allow less than MinIO did,
// and then says so. It never allows more.
package minioiam

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
)

// maxDocument bounds each unpacked document of an export, and an archive from a pipe, in bytes.
const maxDocument = 64 << 20

// Export is the content of an export. Its maps are by name or by access key.
type Export struct {
	policies      map[string]json.RawMessage
	users         map[string]user
	groups        map[string]group
	accounts      map[string]serviceAccount
	userPolicies  map[string]mapping
	groupPolicies map[string]mapping
	// externalPolicies are those of the users of LDAP and OpenID Connect.
	externalPolicies map[string]mapping
}

type user struct {
	SecretKey string `json:"secretKey"`
	Status    string `json:"status"`
}

type group struct {
	Status  string   `json:"status"`
	Members []string `json:"members"`
}

type serviceAccount struct {
	Parent     string          `json:"parent"`
	SecretKey  string          `json:"secretKey"`
	Status     string          `json:"status"`
	Groups     []string        `json:"groups"`
	Policy     json.RawMessage `json:"sessionPolicy"`
	Expiration time.Time       `json:"expiration"` // the start of 1970 means never
	Claims     struct {
		Kind string `json:"sa-policy"`
	} `json:"claims"`
}

type mapping struct {
	Policies string `json:"policy"` // separated by commas
}

// Read reads an export, which is a ZIP archive. Its errors quote nothing of the content, which has secrets.
func Read(r io.ReaderAt, size int64) (*Export, error) {
	archive, err := zip.NewReader(r, size)
	if err != nil {
		return nil, fmt.Errorf("it is not the ZIP file that 'mc admin cluster iam export' writes: %w", err)
	}
	return readFrom(archive)
}

// ReadStream is Read for a pipe.
func ReadStream(r io.Reader) (*Export, error) {
	raw, err := readBounded(r)
	if err != nil {
		return nil, err
	}
	return Read(bytes.NewReader(raw), int64(len(raw)))
}

// Open reads the export at a path: an archive, a pipe, the directory into which the archive was unpacked, or
// the iam-assets in that.
func Open(name string) (*Export, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	switch info, err := f.Stat(); {
	case err != nil:
		return nil, err
	case info.IsDir():
		return readFrom(os.DirFS(name))
	case info.Mode().IsRegular():
		return Read(f, info.Size())
	}
	return ReadStream(f)
}

func readFrom(archive fs.FS) (*Export, error) {
	e, dir := &Export{}, "iam-assets"
	if _, err := fs.Stat(archive, dir); errors.Is(err, fs.ErrNotExist) {
		dir = "."
	}
	// An export without one of the required documents could lack a Deny.
	for _, d := range []struct {
		name     string
		into     any
		optional bool
	}{
		{"policies.json", &e.policies, false},
		{"users.json", &e.users, false},
		{"groups.json", &e.groups, false},
		{"svcaccts.json", &e.accounts, false},
		{"user_mappings.json", &e.userPolicies, false},
		{"group_mappings.json", &e.groupPolicies, false},
		{"stsuser_mappings.json", &e.externalPolicies, true},
	} {
		name := path.Join(dir, d.name)
		switch err := readDocument(archive, name, d.into); {
		case errors.Is(err, fs.ErrNotExist) && d.optional:
		case errors.Is(err, fs.ErrNotExist):
			return nil, fmt.Errorf("it lacks %s, so it is not a whole export of 'mc admin cluster iam export'", name)
		case err != nil:
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return e, nil
}

func readDocument(archive fs.FS, name string, into any) error {
	f, err := archive.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	raw, err := readBounded(f)
	if err != nil {
		return err
	}
	err = json.Unmarshal(raw, into)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("it is not valid JSON at byte %d", syntax.Offset)
	}
	return unmarshal.Explain(err)
}

func readBounded(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxDocument+1))
	if len(raw) > maxDocument {
		return nil, fmt.Errorf("it is larger than %d MiB", maxDocument>>20)
	}
	return raw, err
}

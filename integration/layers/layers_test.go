package layers

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/skshohagmiah/bucketdb"

// floors gives each package its floor: a package may import only packages on lower floors. A new
// package declares its floor here.
var floors = map[string]int{
	"internal/cache":                  0,
	"internal/testkit/child":          0,
	"internal/testkit/fstest":         21,
	"internal/testkit/bubble":         0,
	"internal/testkit/chunktest":      20,
	"internal/namehash":               0,
	"internal/escape":                 0,
	"internal/testkit/spindle":        21,
	"internal/testkit/examplenode":    101,
	"internal/credit":                 1,
	"internal/era":                    0,
	"internal/certs":                  1,
	"internal/dial":                   1,
	"internal/fair":                   0,
	"internal/fingerprint":            2,
	"internal/digest":                 0,
	"internal/filelock":               0,
	"internal/follow":                 11,
	"internal/formats":                0,
	"internal/inject":                 0,
	"internal/testkit/sim":            25,
	"internal/testkit/sim/simcluster": 110,
	"internal/iobuf":                  0,
	"internal/testkit/isolate":        0,
	"internal/keeper":                 0,
	"internal/pace":                   1,
	"internal/peeruser":               1,
	"internal/progress":               0,
	"internal/socket":                 0,
	"internal/unmarshal":              0,
	"internal/testkit/testrand":       0,
	"internal/textfile":               0,
	"internal/sendgate":               0,
	"internal/simhook":                1,
	"internal/wait":                   0,
	"internal/warmup":                 0,
	"internal/cors":                   0,
	"internal/keep":                   0,
	"internal/jobs":                   61,
	"internal/lifecycle":              61,
	"internal/configtext":             0,
	"internal/bucketname":             11,
	"internal/bucketsettings":         62,
	"internal/clusterconfig":          63,

	"internal/tracing":   20,
	"internal/sse":       30,
	"internal/diskcache": 30,
	"internal/policy":    20,
	"internal/sigv4":     20,
	"internal/diagnose":  20,

	"internal/health":            80,
	"internal/lifecycle/expirer": 80,

	"internal/testkit/examplenode/serve": 101,

	"storage/internal/ordered": 0,
	"storage/object":           10,
	"storage/erasure":          20,
	"storage/vfs":              20,
	"storage/chunk":            30,
	"storage/meta":             30,
	"storage":                  40,

	"replication/placement":        30,
	"replication/internal/wal":     30,
	"replication/internal/webhook": 30,
	"replication/control":          40,
	"replication/internal/group":   40,
	"replication/namespace":        50,
	"replication/recovery":         50,
	"replication/internal/remote":  50,
	"replication/transport":        50,
	"replication/internal/access":  59,
	"replication/internal/copies":  59,
	"replication/internal/pins":    59,
	"replication/steward":          59,
	"replication":                  79,

	"replication/internal/simtest":    26,
	"replication/internal/assert":     60,
	"replication/internal/background": 60,
	"replication/internal/types":      60,
	"replication/internal/txn":        62,
	"replication/internal/cursors":    63,
	"replication/internal/testhook":   74,
	"replication/internal/nodetest":   80,

	"replication/internal/bucket":          0,
	"replication/internal/bucket/labels":   67,
	"replication/internal/bucket/quota":    67,
	"replication/internal/bucket/buckets":  69,
	"replication/internal/bucket/webhooks": 70,

	"replication/internal/cluster":         0,
	"replication/internal/cluster/clock":   60,
	"replication/internal/cluster/member":  61,
	"replication/internal/cluster/load":    62,
	"replication/internal/cluster/faults":  64,
	"replication/internal/cluster/peers":   64,
	"replication/internal/cluster/users":   64,
	"replication/internal/cluster/upgrade": 65,
	"replication/internal/cluster/admin":   66,
	"replication/internal/cluster/export":  67,
	"replication/internal/cluster/growth":  68,

	"replication/internal/data":            0,
	"replication/internal/data/orphans":    64,
	"replication/internal/data/chunks":     65,
	"replication/internal/data/content":    65,
	"replication/internal/data/encryption": 67,
	"replication/internal/data/reclaim":    67,
	"replication/internal/data/rewrite":    68,

	"replication/internal/mounts":             0,
	"replication/internal/mounts/absence":     62,
	"replication/internal/mounts/events":      64,
	"replication/internal/mounts/locks":       64,
	"replication/internal/mounts/openfiles":   64,
	"replication/internal/mounts/delegations": 73,
	"replication/internal/mounts/queued":      73,
	"replication/internal/mounts/clients":     75,

	"replication/internal/node":           0,
	"replication/internal/node/datadir":   61,
	"replication/internal/node/disks":     62,
	"replication/internal/node/secrets":   62,
	"replication/internal/node/replicas":  64,
	"replication/internal/node/vitals":    64,
	"replication/internal/node/heal":      65,
	"replication/internal/node/admission": 65,

	"replication/internal/protect":           0,
	"replication/internal/protect/recount":   64,
	"replication/internal/protect/check":     66,
	"replication/internal/protect/snapshots": 73,
	"replication/internal/protect/mirror":    74,

	"replication/internal/tree":           0,
	"replication/internal/tree/paths":     66,
	"replication/internal/tree/split":     66,
	"replication/internal/tree/listing":   67,
	"replication/internal/tree/dentries":  68,
	"replication/internal/tree/versions":  69,
	"replication/internal/tree/pipeline":  71,
	"replication/internal/tree/files":     72,
	"replication/internal/tree/objects":   72,
	"replication/internal/tree/rename":    72,
	"replication/internal/tree/history":   73,
	"replication/internal/tree/multipart": 73,

	"fs/internal/membuf":    0,
	"fs/internal/shm":       0,
	"fs/internal/journal":   19,
	"fs/internal/arena":     20,
	"fs/internal/calls":     20,
	"fs/internal/device":    21,
	"fs/internal/procfs":    20,
	"fs/internal/inodes":    20,
	"fs/internal/op":        30,
	"fs/internal/session":   20,
	"fs/internal/cluster":   61,
	"fs/internal/queue":     62,
	"fs/internal/space":     62,
	"fs/internal/metacache": 63,
	"fs/internal/events":    64,
	"fs/internal/history":   64,
	"fs/internal/notify":    64,
	"fs/internal/pipeline":  64,
	"fs/internal/blocks":    62,
	"fs/internal/content":   66,
	"fs/internal/locks":     67,
	"fs/internal/client":    68,
	"fs/internal/kernel":    68,
	"fs/internal/readahead": 20,
	"fs/internal/dirty":     65,
	"fs":                    70,

	"server/internal/dashboard": 20,
	"server/api":                60,
	"server/auth":               80,
	"server":                    90,
	"server/s3":                 100,

	"server/internal/cborpage":     0,
	"server/internal/snapview":     80,
	"server/internal/frames":       20,
	"server/internal/chunkhint":    0,
	"server/internal/conns":        2,
	"server/internal/fragmenthint": 20,
	"server/internal/admit":        80,
	"server/internal/httpx":        80,
	"server/internal/rest":         81,
	"server/internal/compact":      82,
	"server/internal/guard":        82,
	"server/internal/monitor":      86,
	"server/internal/scope":        83,
	"server/internal/wire":         83,
	"server/internal/records":      84,

	"server/internal/seal":   0,
	"server/internal/openid": 50,
	"server/internal/signin": 82,

	// The families of routes share a floor, so none imports another.
	"server/internal/buckets":     85,
	"server/internal/cluster":     85,
	"server/internal/delegations": 85,
	"server/internal/dirs":        85,
	"server/internal/events":      85,
	"server/internal/files":       85,
	"server/internal/history":     85,
	"server/internal/invitations": 85,
	"server/internal/locks":       85,
	"server/internal/login":       85,
	"server/internal/mirrors":     85,
	"server/internal/objects":     85,
	"server/internal/permissions": 85,
	"server/internal/snapshots":   85,
	"server/internal/usage":       85,
	"server/internal/users":       85,

	"cmd/bucketdb/sites":               64,
	"cmd/bucketdb/internal/cli":        61,
	"cmd/bucketdb/internal/authority":  62,
	"cmd/bucketdb/internal/token":      63,
	"cmd/bucketdb/internal/setup":      70,
	"cmd/bucketdb/internal/localfs":    62,
	"cmd/bucketdb/internal/disklayout": 62,
	"cmd/bucketdb/internal/renew":      62,
	"cmd/bucketdb/internal/remote":     62,
	"cmd/bucketdb/internal/filetree":   63,
	"cmd/bucketdb/internal/top":        63,
	"cmd/bucketdb/internal/watch":      63,
	"cmd/bucketdb/internal/transfer":   64,
	"cmd/bucketdb/internal/dirsync":    65,
	"cmd/bucketdb/internal/minioiam":   64,
	"cmd/bucketdb/internal/s3import":   65,
	"cmd/bucketdb/internal/csidriver":  80,
	"cmd/bucketdb/internal/testnode":   110,
	"cmd/bucketdb/internal/service":    62,

	"docs":         20,
	"backup":       70,
	"":             90, // bucketdb, the library
	"cmd/bucketdb": 120,
	"examples/go":  120,
	"examples/s3":  120,

	"fs/internal/search":             120,
	"fs/internal/search/model":       0,
	"fs/internal/client/clienttest":  69,
	"fs/internal/client/simulate":    120,
	"integration/simulate":           120,
	"integration/workload":           90,
	"integration/internal/planted":   120,
	"integration/idp":                95,
	"internal/testkit/testissuer":    61,
	"integration/inotify":            20,
	"integration/linear":             20,
	"integration/need":               20,
	"integration/posix":              30,
	"integration/proxy":              20,
	"integration/harness":            90,
	"integration/internal/released":  100,
	"integration/layers":             100,
	"integration":                    110,
	"integration/bench":              120,
	"integration/internal/apigate":   120,
	"integration/internal/prepare":   120,
	"integration/internal/kernels":   120,
	"integration/internal/cache":     0,
	"integration/internal/soak":      120,
	"integration/internal/failures":  0,
	"integration/internal/skipped":   0,
	"integration/internal/sourcevet": 0,

	"integration/kubernetes":         110,
	"integration/systemd":            110,
	"integration/browser":            120,
	"integration/kubernetes/standin": 0,
	"integration/kubernetes/writer":  0,
}

// onlyStd lists the packages that import the standard library alone.
var onlyStd = []string{"storage/object", "integration/need", "integration/proxy"}

// What collects spans and sends them, with all that it brings along (gRPC), is the program's affair; packages make spans with the API alone.
const (
	otelSDK       = "go.opentelemetry.io/otel/sdk"
	otelExporters = "go.opentelemetry.io/otel/exporters"
)

// unreachable names what a package must not import, not even through others.
var unreachable = map[string][]string{
	"fs":                 {"github.com/dgraph-io/badger", "github.com/hashicorp/raft", "github.com/gin-gonic/gin", otelSDK, otelExporters},
	"fs/internal/client": {"github.com/hanwen/go-fuse", module + "/fs/internal/procfs"},
	"server/api":         {"github.com/dgraph-io/badger", "github.com/hashicorp/raft", "github.com/gin-gonic/gin", "github.com/hanwen/go-fuse", otelSDK, otelExporters},
	"":                   {"github.com/gin-gonic/gin", "github.com/hanwen/go-fuse", "github.com/spf13/cobra", otelSDK, otelExporters},
	"server":             {"github.com/hanwen/go-fuse", "github.com/spf13/cobra", otelSDK, otelExporters},
}

// pkg is what `go list -json` tells of one package.
type pkg struct {
	ImportPath string
	Name, Doc  string
	Imports    []string
	Deps       []string
	Standard   bool
	Dir        string

	GoFiles, TestGoFiles, XTestGoFiles []string
	TestImports, XTestImports          []string

	Error *struct{ Err string }
}

func TestImportsPointDown(t *testing.T) {
	for _, p := range list(t) {
		for _, v := range violations(p) {
			t.Error(v)
		}
	}
}

// violations says what a package imports that it must not.
func violations(p pkg) (found []string) {
	name := relative(p.ImportPath)
	floor, declared := floors[name]
	if !declared {
		return []string{p.ImportPath + " has no floor: declare it in integration/layers"}
	}
	for _, imported := range p.Imports {
		first, _, _ := strings.Cut(imported, "/")
		below := floors[relative(imported)]
		switch {
		case ours(imported) && below >= floor:
			found = append(found, fmt.Sprintf("%s (floor %d) imports %s (floor %d): imports point down", p.ImportPath, floor, imported, below))
		case !ours(imported) && strings.Contains(first, ".") && slices.Contains(onlyStd, name):
			found = append(found, fmt.Sprintf("%s imports %s: it may import the standard library only", p.ImportPath, imported))
		}
	}
	return found
}

func TestUnreachable(t *testing.T) {
	for _, p := range list(t) {
		all := unreachable[relative(p.ImportPath)]
		if strings.HasPrefix(relative(p.ImportPath), "cmd/bucketdb/internal/") { // flags stay in main
			all = append(all, "github.com/spf13/cobra", "github.com/spf13/pflag")
		}
		for _, banned := range all {
			for _, dep := range p.Deps {
				if dep == banned || strings.HasPrefix(dep, banned+"/") {
					t.Errorf("%s reaches %s", p.ImportPath, dep)
				}
			}
		}
	}
}

// TestThisTestCatches plants imports that point up, sideways and outside.
func TestThisTestCatches(t *testing.T) {
	for _, planted := range []pkg{
		{ImportPath: module + "/replication", Imports: []string{module + "/server"}},
		{ImportPath: module + "/fs", Imports: []string{module + "/replication"}},
		{ImportPath: module + "/storage/object", Imports: []string{"golang.org/x/sys/unix"}},
		{ImportPath: module + "/nowhere"},
	} {
		if len(violations(planted)) != 1 {
			t.Errorf("%v was not caught", planted)
		}
	}
	if v := violations(pkg{ImportPath: module + "/server/s3", Imports: []string{module, "io/fs", "github.com/gin-gonic/gin"}}); v != nil {
		t.Error(v)
	}
}

// list asks the go command for the module's packages, tests aside.
func list(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Name,Doc,Imports,Deps,Standard,Error,Dir,GoFiles,TestGoFiles,XTestGoFiles,TestImports,XTestImports", "./...")
	cmd.Dir = "../.."
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			t.Logf("%s", exit.Stderr)
		}
		t.Fatalf("go list: %v", err)
	}
	var pkgs []pkg
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if p.Error == nil || !strings.Contains(p.Error.Err, "no non-test Go files") {
			pkgs = append(pkgs, p)
		}
	}
	if len(pkgs) < 5 {
		t.Fatalf("go list shows %d packages only", len(pkgs))
	}
	return pkgs
}

func ours(path string) bool { return path == module || strings.HasPrefix(path, module+"/") }

func relative(path string) string {
	return strings.TrimPrefix(strings.TrimPrefix(path, module), "/")
}

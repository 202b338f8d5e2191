//go:build kubernetes

package kubernetes

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

// image is a container image of one layer, named localhost/NAME.
type image struct {
	programs map[string]string // by their paths in the image
	others   []tar.Header
	config   imageConfig
}

type imageConfig struct {
	User            string
	Env, Entrypoint []string
}

// importImages gives containerd every image that the tests use.
func importImages(ctx context.Context) error {
	source, err := released.Third.Source(ctx)
	if err != nil {
		return err
	}
	binary, err := released.Third.Binary(ctx)
	if err != nil {
		return err
	}
	current, errCurrent := bucketDBImage(".", built("bucketdb"))
	earlier, errEarlier := bucketDBImage(source, binary)
	err = errors.Join(errCurrent, errEarlier)
	sidecar := func(program string, args ...string) image {
		return image{programs: map[string]string{"main": program}, config: imageConfig{Entrypoint: append([]string{"/main"}, args...)}}
	}
	for name, i := range map[string]image{
		"bucketdb:test":     current,
		"bucketdb:released": earlier,
		"shell:test":        shellImage(),
		"provisioner:test":  sidecar(filepath.Join(os.Getenv("SIDECARS"), "csi-provisioner")),
		"snapshotter:test":  sidecar(filepath.Join(os.Getenv("SIDECARS"), "csi-snapshotter")),
		"registrar:test":    sidecar(built("standin"), "registrar"),
		"resizer:test":      sidecar(built("standin"), "resizer"),
	} {
		if err == nil {
			err = i.load("localhost/" + name)
		}
	}
	return err
}

// bucketDBImage is what the Dockerfile of a source tree describes.
func bucketDBImage(source, binary string) (image, error) {
	dockerfile, err := os.ReadFile(filepath.Join(source, "Dockerfile"))
	i := image{programs: map[string]string{"bucketdb": binary}, config: imageConfig{User: "65532:65532", Entrypoint: []string{"/bucketdb"},
		Env: regexp.MustCompile(`BUCKETDB_DEFAULT_\S+`).FindAllString(string(dockerfile), -1)}}
	for _, dir := range []string{"data/", "secret/"} {
		i.others = append(i.others, tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755, Uid: 65532, Gid: 65532})
	}
	return i, err
}

// shellImage has BusyBox and the writer. By default it sleeps, so it also serves as a pod's sandbox.
func shellImage() image {
	busybox := filepath.Join(os.Getenv("PROGRAMS"), "debian/bin/busybox")
	if _, err := os.Stat(busybox); err != nil { // from Debian 13 on
		busybox = filepath.Join(os.Getenv("PROGRAMS"), "debian/usr/bin/busybox")
	}
	i := image{programs: map[string]string{"busybox": busybox, "writer": built("writer")},
		config: imageConfig{Env: []string{"PATH=/"}, Entrypoint: []string{"sh", "-c", "trap exit TERM; sleep 1000000 & wait"}}}
	for name := range strings.FieldsSeq("cat dd df grep ln ls mkdir mv rm sh sleep") {
		i.others = append(i.others, tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: "busybox"})
	}
	return i
}

// load imports the image in the format of "docker save".
func (i image) load(name string) error {
	files := map[string][]byte{}
	for path, from := range i.programs {
		content, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		files[path] = content
	}
	layer, err := archive(files, i.others)
	if err != nil {
		return err
	}
	config, err := json.Marshal(map[string]any{"architecture": runtime.GOARCH, "os": "linux", "config": i.config,
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", sha256.Sum256(layer))}}})
	if err != nil {
		return err
	}
	saved, err := archive(map[string][]byte{"layer.tar": layer, "config.json": config,
		"manifest.json": fmt.Appendf(nil, `[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, name)}, nil)
	if err == nil {
		_, err = try(string(saved), "ctr", "images", "import", "-")
	}
	return err
}

func archive(files map[string][]byte, others []tar.Header) (_ []byte, err error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err = errors.Join(err, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(files[name]))}))
		_, written := w.Write(files[name])
		err = errors.Join(err, written)
	}
	for _, h := range others {
		err = errors.Join(err, w.WriteHeader(&h))
	}
	err = errors.Join(err, w.Close())
	return b.Bytes(), err
}

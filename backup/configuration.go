package backup

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// configuration is the file configurations/TIME.SHA256.age. The checksum is in its name, so that it
// can be verified without the key, and the content stays a plain age file.
type configuration struct{ name, sum, path string }

// SaveConfiguration stores a sealed configuration atomically and durably, in a directory opened with
// Create. Its name is the current time, and compares with Snapshot.Name as a string. Save it before
// the buckets: a snapshot belongs to the latest configuration that is not later than it.
func (d *Dir) SaveConfiguration(sealed []byte) (name string, err error) {
	return d.SaveConfigurationOf(api.Cluster{}, sealed)
}

// SaveConfigurationOf is SaveConfiguration with the status that the cluster has just reported. If this
// machine's clock is wrong, the name has the cluster's date, as those of snapshots do.
func (d *Dir) SaveConfigurationOf(cluster api.Cluster, sealed []byte) (name string, err error) {
	correction := time.Until(dateBy(cluster)).Truncate(time.Millisecond)
	d.saving.Lock()
	defer d.saving.Unlock()
	taken, err := d.Configurations()
	if err != nil {
		return "", err
	}
	for name == "" || slices.Contains(taken, name) { // until the next millisecond
		name = time.Now().Add(correction).UTC().Format(nameFormat)
	}
	dir := filepath.Join(d.path, configurationsDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	if err := writeOrder(dir, append(taken, name)); err != nil {
		return "", err
	}
	f, err := os.CreateTemp(dir, newPiece)
	if err != nil {
		return "", err
	}
	_, err = f.Write(sealed)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), filepath.Join(dir, fmt.Sprintf("%s.%x%s", name, sha256.Sum256(sealed), sealedEnding)))
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return name, syncEach(dir, d.path)
}

// orderFile lists the configurations in the order in which they were saved. It exists only once a wrong
// clock has made that differ from the order of their names. A restore needs it to learn from the later
// ones which users have been removed.
const orderFile = "ORDER"

func writeOrder(dir string, names []string) error {
	path := filepath.Join(dir, orderFile)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) && slices.IsSorted(names) {
		return nil
	}
	return replaceFile(path, nil, []byte(strings.Join(names, "\n")+"\n"))
}

// applyOrder sorts configurations by the file. Those that it lacks were added later, by an earlier release.
func applyOrder(dir string, all []configuration) error {
	text, err := os.ReadFile(filepath.Join(dir, orderFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	names := strings.Fields(string(text))
	rank := map[string]int{} // negative, so that the others come last
	for i, name := range names {
		rank[name] = i - len(names)
	}
	slices.SortStableFunc(all, func(a, b configuration) int { return rank[a.name] - rank[b.name] })
	return err
}

// Configurations lists the names of the sealed configurations in the order in which they were saved.
func (d *Dir) Configurations() (names []string, err error) {
	all, err := d.configurations()
	for _, c := range all {
		names = append(names, c.name)
	}
	return names, err
}

// Configuration reads a sealed configuration. It fails with KindNotFound if there is none of that
// name, and with KindCorrupt if it is damaged.
func (d *Dir) Configuration(name string) ([]byte, error) {
	all, err := d.configurations()
	if err != nil {
		return nil, err
	}
	for _, c := range all {
		if c.name == name {
			return c.read()
		}
	}
	return nil, object.Errorf(object.KindNotFound, "%s has no configuration %q", d.path, name)
}

func (d *Dir) configurations() (all []configuration, err error) {
	dir := filepath.Join(d.path, configurationsDir)
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) { // a dangling symlink is an error
		return nil, nil
	}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		stem, sealed := strings.CutSuffix(f.Name(), sealedEnding)
		sum := strings.TrimPrefix(filepath.Ext(stem), ".")
		name := strings.TrimSuffix(stem, "."+sum)
		if _, err := time.Parse(nameFormat, name); err == nil && sealed && isSHA256(sum) {
			all = append(all, configuration{name, sum, filepath.Join(dir, f.Name())})
		}
	}
	return all, cmp.Or(err, applyOrder(dir, all))
}

func (c configuration) read() ([]byte, error) {
	sealed, err := os.ReadFile(c.path)
	if err == nil && fmt.Sprintf("%x", sha256.Sum256(sealed)) != c.sum {
		return nil, damagedPiece(c.path)
	}
	return sealed, err
}

func (d *Dir) checkConfigurations(found chan<- Problem) {
	all, err := d.configurations()
	if err != nil {
		found <- Problem{filepath.Join(d.path, configurationsDir), err.Error()}
	}
	for _, c := range all {
		if _, err := c.read(); err != nil {
			found <- Problem{c.path, err.Error()}
		}
	}
}

// expiredConfigurations returns those that are not the last one, and were current neither at one of the
// times nor at now or later. The predecessor of a damaged one stays with it.
func (d *Dir) expiredConfigurations(times []time.Time, now time.Time) ([]configuration, error) {
	all, err := d.configurations()
	needed := map[configuration]bool{}
	needLast := func(list []configuration) {
		for _, c := range slices.Backward(list) {
			needed[c] = true
			if _, err := c.read(); err == nil {
				break
			}
		}
	}
	needLast(all)
	byDate := slices.SortedFunc(slices.Values(all), func(a, b configuration) int { return cmp.Compare(a.name, b.name) })
	for _, t := range slices.Concat(times, []time.Time{now}) {
		at := t.UTC().Format(nameFormat)
		needLast(slices.DeleteFunc(slices.Clone(byDate), func(c configuration) bool { return c.name > at }))
	}
	present := now.UTC().Format(nameFormat)
	return slices.DeleteFunc(all, func(c configuration) bool { return needed[c] || c.name > present }), err
}

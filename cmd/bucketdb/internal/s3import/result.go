package s3import

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Counts are of objects or, with history, of versions and delete markers.
type Counts struct {
	Copied, Present, Updated, Deleted, Verified int64
	Bytes                                       int64 // that were copied

	renumbered int64 // versions whose IDs differ from the source's
	growth     growth
}

// growth is what a run adds to the usage of its target, without the directories.
type growth struct{ bytes, files int64 }

func (g growth) plus(o growth) growth { return growth{g.bytes + o.bytes, g.files + o.files} }

func (c *Counts) add(o Counts) {
	*c = Counts{c.Copied + o.Copied, c.Present + o.Present, c.Updated + o.Updated, c.Deleted + o.Deleted, c.Verified + o.Verified,
		c.Bytes + o.Bytes, c.renumbered + o.renumbered, c.growth.plus(o.growth)}
}

// Result is that of one bucket.
type Result struct {
	Bucket string // the target
	Counts
	options    Options
	incomplete int64 // keys
	unset      int64 // settings
	denied     bool  // the source responded with 403 for an object
}

// String summarizes the result in a line.
func (r Result) String() string {
	o, would := r.options, ""
	if o.DryRun {
		would = "would be "
	}
	if !o.History {
		return fmt.Sprintf("%s: %d objects %scopied, %d already present", r.Bucket, r.Copied, would, r.Present)
	}
	line := fmt.Sprintf("%s: %d versions (%s) %scopied, %d updated, %d deleted, %d already present",
		r.Bucket, r.Copied, cli.Bytes(uint64(r.Bytes)), would, r.Updated, r.Deleted, r.Present)
	if o.Verify {
		line += fmt.Sprintf(", %d verified", r.Verified)
	}
	return line
}

// Err returns nil if the copy is complete.
func (r Result) Err() error {
	var what []string
	if r.incomplete > 0 {
		what = append(what, fmt.Sprintf("%d objects", r.incomplete))
	}
	if r.unset > 0 {
		what = append(what, fmt.Sprintf("%d settings", r.unset))
	}
	if what == nil {
		return nil
	}
	verb := "are"
	if r.options.DryRun {
		verb = "would be"
	}
	err := fmt.Errorf("%s %s missing or incomplete in %s: see the lines above", strings.Join(what, " and "), verb, r.Bucket)
	if r.denied {
		return cli.Advise(err, deniedAdvice)
	}
	return err
}

// outcome is the result for one key.
type outcome struct {
	Counts
	lacks, warnings []remark
	newIDs          [][2]string // at the source, and here
	denied          bool
}

// remark is about a key or, unless version is "", about one of its versions at the source.
type remark struct{ version, text string }

func remarkOn(v version, text string) remark {
	if !v.named {
		return remark{text: text}
	}
	return remark{v.id, text}
}

func (out *outcome) copied(v version) {
	out.Copied, out.Bytes = out.Copied+1, out.Bytes+v.size
	if !v.marker {
		out.growth = out.growth.plus(growth{v.size, 1})
	}
}

// freed notes a file that was replaced or deleted, and is no version now.
func (out *outcome) freed(n *object.Inode) {
	if n.Type == object.TypeRegular {
		out.growth = out.growth.plus(growth{-n.Size, -1})
	}
}

func (out *outcome) lack(v version, reasons ...string) {
	for _, reason := range reasons {
		out.lacks = append(out.lacks, remarkOn(v, reason))
	}
}

func (out *outcome) warn(v version, text string) {
	out.warnings = append(out.warnings, remarkOn(v, text))
}

func (out *outcome) fail(v version, err error) {
	out.lack(v, cli.Message(err))
	out.denied = out.denied || statusOf(err) == http.StatusForbidden
}

// repeated returns the outcome with which another attempt begins. That finds present what this one has changed.
func (out *outcome) repeated() outcome {
	return outcome{Counts: Counts{Copied: out.Copied, Bytes: out.Bytes, Updated: out.Updated, Deleted: out.Deleted, Present: -out.Copied - out.Updated, growth: out.growth}}
}

// reported is an error that an outcome has already.
type reported struct{ error }

func (r reported) Unwrap() error { return r.error }

// record counts and prints the outcome for a key, whose last attempt has ended with err.
func (im *importer) record(key string, out *outcome, err error) error {
	if _, has := errors.AsType[reported](err); err != nil && !has {
		out.fail(version{}, err)
	}
	out.Present = max(out.Present, 0)
	im.mu.Lock()
	defer im.mu.Unlock()
	im.result.add(out.Counts)
	im.result.denied = im.result.denied || out.denied
	if len(out.lacks) > 0 {
		im.result.incomplete++
	}
	im.print("missing", key, out.lacks)
	im.print("warning", key, out.warnings)
	for _, ids := range out.newIDs {
		if im.VersionMap != nil && !im.DryRun {
			if err := im.VersionMap.Write([]string{im.target, key, ids[0], ids[1]}); err != nil {
				return fmt.Errorf("--version-map: %w", err)
			}
		}
	}
	return nil
}

func (im *importer) print(kind, key string, remarks []remark) {
	for _, r := range remarks {
		subject := cli.Quote(im.label + key)
		if r.version != "" {
			subject += " (version " + cli.Quote(r.version) + ")"
		}
		im.progress.Printf("%s: %s: %s", kind, subject, cli.OneLine(r.text))
	}
}

// printAboutBucket prints a line about the bucket as a whole.
func (im *importer) printAboutBucket(kind, format string, args ...any) {
	im.progress.Printf("%s: bucket %s: %s", kind, cli.Quote(im.from.bucket), cli.OneLine(fmt.Sprintf(format, args...)))
}

// lackSetting reports a setting, or a part of one, that the target does not get.
func (im *importer) lackSetting(name, format string, args ...any) {
	im.lackSkippable(name, name, fmt.Sprintf(format, args...))
}

// lackSkippable reports what the target does not get, with the name by which --skip accepts that.
func (im *importer) lackSkippable(skip, subject, reason string) {
	im.result.unset++
	im.printAboutBucket("missing", "%s: %s (skip it with --skip %s)", subject, reason, skip)
}

// surveyTime bounds the requests that only lead to warnings.
const surveyTime = 30 * time.Second

// warnOfRest names what an import without history has left behind.
func (im *importer) warnOfRest(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	theirs, _ := im.from.readSettings(ctx, func(string) bool { return false }) // what was read until a failure still counts
	if theirs.Versioning != "" {
		im.printAboutBucket("warning", "it has versioning, but noncurrent versions and delete markers are copied only with --history")
	}
	if names := theirs.present(); len(names) > 0 {
		im.printAboutBucket("warning", "these settings are copied only with --history: %s", strings.Join(names, ", "))
	}
	if theirs.mayHaveObjectACLs() {
		im.printAboutBucket("warning", "its objects may have ACLs, which are not copied: --history --dry-run names those that do")
	}
	if theirs.unread["versioning"] != nil {
		im.printAboutBucket("warning", "its settings cannot be read; they and any noncurrent versions are copied only with --history")
	}
}

// present returns the names of the settings that the source's bucket has, besides versioning.
func (s *sourceSettings) present() (names []string) {
	for _, r := range settingReaders()[1:] {
		row := rowNamed(r.name)
		if len(s.lacks[r.name]) > 0 || r.name == "webhook" && len(s.notifications) > 0 ||
			row != nil && row.Compare(bucketsettings.Bucket{}, s.Bucket).New != "" {
			names = append(names, r.name)
		}
	}
	return names
}

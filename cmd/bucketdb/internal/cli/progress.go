package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Progress reports on a long command: it prints messages, counts the entries that were skipped, and
// on a terminal draws one bar below them. It is safe for concurrent use.
type Progress struct {
	container *mpb.Progress
	bar       *mpb.Bar
	total     atomic.Int64
	remark    atomic.Value // string

	mu       sync.Mutex // guards what follows
	messages io.Writer
	skipped  int
	advice   string // for the first skipped entry that has any
}

// NewProgress returns a progress that counts bytes. With quiet it draws no bar.
func NewProgress(w io.Writer, name string, quiet bool) *Progress {
	return newBar(w, name, quiet, decor.CountersKibiByte("% .1f / % .1f"), decor.AverageSpeed(decor.SizeB1024(0), "% .1f"))
}

// NewSteps returns a progress that counts the moves of partitions and chunk groups.
func NewSteps(w io.Writer, name string) *Progress {
	return newBar(w, name, false, decor.CountersNoUnit("%d / %d moves"), decor.Elapsed(decor.ET_STYLE_GO))
}

func newBar(w io.Writer, name string, quiet bool, counters, pace decor.Decorator) *Progress {
	p := &Progress{messages: w}
	if f := Terminal(w); f != nil && !quiet {
		p.container = mpb.New(mpb.WithOutput(f), mpb.WithWidth(50))
		p.bar = p.container.AddBar(0, mpb.PrependDecorators(decor.Name(OneLine(name)+" "), counters),
			mpb.AppendDecorators(decor.Percentage(), decor.Name("  "), pace, decor.Any(func(decor.Statistics) string {
				remark, _ := p.remark.Load().(string)
				return remark
			})))
		p.messages = Escaping(p.container)
	}
	return p
}

// Printf prints a line above the bar. It must not be called after Done.
func (p *Progress) Printf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.messages, format+"\n", args...)
}

// SetRemaining sets how much remains. The total grows if that is more than ever.
func (p *Progress) SetRemaining(n int64) {
	if p.Expect(max(0, n-p.total.Load())); p.bar != nil {
		p.bar.SetCurrent(p.total.Load() - n)
	}
}

// SetRemark sets a text that follows the bar.
func (p *Progress) SetRemark(text string) { p.remark.Store("  " + OneLine(text)) }

// Expect adds n bytes to the total.
func (p *Progress) Expect(n int64) {
	if total := p.total.Add(n); p.bar != nil {
		p.bar.SetTotal(total, false)
	}
}

// Add counts n bytes as transferred.
func (p *Progress) Add(n int64) {
	if p.bar != nil && n > 0 {
		p.bar.IncrInt64(n)
	}
}

// AddUnexpected counts bytes whose number was unknown until they were transferred.
func (p *Progress) AddUnexpected(n int64) {
	p.Expect(n)
	p.Add(n)
}

// Done leaves the bar as it stands and waits until it is drawn.
func (p *Progress) Done(failed bool) {
	if p.bar == nil {
		return
	}
	if failed {
		p.bar.Abort(false)
	} else {
		p.bar.SetTotal(-1, true)
	}
	p.container.Wait()
}

// CountingReader is a body whose bytes are counted once, also when an attempt failed
// and it is read again.
type CountingReader struct {
	io.ReadSeeker
	Progress *Progress
	pos, top int64
}

func (c *CountingReader) Read(b []byte) (int, error) {
	n, err := c.ReadSeeker.Read(b)
	if c.pos += int64(n); c.pos > c.top {
		c.Progress.Add(c.pos - c.top)
		c.top = c.pos
	}
	return n, err
}

func (c *CountingReader) Seek(offset int64, whence int) (int64, error) {
	pos, err := c.ReadSeeker.Seek(offset, whence)
	if err == nil {
		c.pos = pos
	}
	return pos, err
}

// Write counts b as transferred.
func (p *Progress) Write(b []byte) (int, error) {
	p.Add(int64(len(b)))
	return len(b), nil
}

// Skip names and counts an entry that the command continues without.
func (p *Progress) Skip(name string, reason error) {
	p.Printf("skipping %s: %s", Quote(name), OneLine(Message(reason)))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.skipped, p.advice = p.skipped+1, cmp.Or(p.advice, Advice(reason))
}

// SkipOrEnd skips an entry if err is not nil, and returns err only if it ends the run.
func (p *Progress) SkipOrEnd(ctx context.Context, name string, err error) error {
	if err == nil || EndsRun(ctx, err) {
		return err
	}
	p.Skip(name, err)
	return nil
}

// SkipError returns nil if nothing was skipped. others says what became of the rest.
func (p *Progress) SkipError(others string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.skipped == 0 {
		return nil
	}
	return Advise(fmt.Errorf("%d of the entries were skipped; %s", p.skipped, others), "%s", p.advice)
}

// EntryError is an error that concerns one entry, although its kind suggests otherwise.
type EntryError struct{ Err error }

func (e EntryError) Error() string { return e.Err.Error() }
func (e EntryError) Unwrap() error { return e.Err }

// EndsRun reports whether an error about one entry would affect all the others too.
func EndsRun(ctx context.Context, err error) bool {
	switch {
	case ctx.Err() != nil, errors.As(err, new(*UsageError)), errors.Is(err, syscall.EROFS):
		return true
	case errors.As(err, new(EntryError)):
		return false
	}
	switch object.KindOf(err) {
	case object.KindNoSpace, object.KindQuota, object.KindUnauthenticated, object.KindBucketNotFound,
		object.KindUnavailable, object.KindTimeout, object.KindOverload:
		return true
	}
	return false
}

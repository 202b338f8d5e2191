package pipeline

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// A step is merged into the last one where that leaves the same. Nothing depends on it but speed.

// maxMergedBytes bounds the content of a step that has grown by merging. It fits any request.
const maxMergedBytes = queue.SmallRequest * 3 / 4

// merger returns the function that merges a step into the last one, or nil if it must follow that.
func (p *Pipeline) merger(s *queue.Step) func(last *queue.Step) {
	last := p.queue.Last()
	if last == nil || last.Inode != s.Inode || last.Holder != p.view.Holder() || last.User != s.User {
		return nil
	}
	isCreate := last.Op == api.StepCreate
	var merge func(*queue.Step)
	switch {
	case s.Op == api.StepSetAttr && s.Attr.Size == nil && (isCreate || last.Op == api.StepSetAttr):
		merge = func(*queue.Step) {}
	case s.Op == api.StepWrite && continues(last, s):
		merge = func(last *queue.Step) { p.queue.AddContent(last, s) }
	case s.Op == api.StepRename && isCreate && s.Over == 0 && s.NewDir == s.Dir && !p.frees(s.NewDir, s.NewName):
		merge = func(last *queue.Step) { last.Name, last.At, last.Path = s.NewName, s.At, s.Path }
	default:
		return nil
	}
	return func(last *queue.Step) {
		merge(last)
		if mergeAttr(&last.Attr, s.Attr); isCreate {
			last.Ctime = s.At // the directory keeps its time
		} else {
			last.At = s.At
		}
	}
}

// continues reports whether a write adds its bytes to those of the last step.
func continues(last, s *queue.Step) bool {
	if len(s.Ranges) != 1 || len(last.Content) > 0 && len(last.Content)+len(s.Content) > maxMergedBytes {
		return false
	}
	if last.Op == api.StepCreate {
		return s.Append || s.Ranges[0].Offset == int64(len(last.Content))
	}
	return last.Op == api.StepWrite && last.Append && s.Append
}

// frees reports whether a step removes a name. If that step fails, a create under the name fails too, and
// loses its content.
func (p *Pipeline) frees(dir api.ID, name api.Name) bool {
	for s := range p.queue.All() {
		if s.Name == name && s.Dir == dir && s.ChangesNames() {
			return true
		}
	}
	return false
}

// mergeAttr adds a to the attributes of a step.
func mergeAttr(queued *api.SetAttr, a api.SetAttr) {
	setIf(&queued.Mode, a.Mode)
	setIf(&queued.UID, a.UID)
	setIf(&queued.GID, a.GID)
	setIf(&queued.Atime, a.Atime)
	setIf(&queued.Mtime, a.Mtime)
}

func setIf[T uint32 | int64](queued **T, value *T) {
	if value != nil {
		*queued = new(*value)
	}
}

package delegations

import (
	"cmp"
	"io"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/scope"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var stepOps = map[string]replication.QueuedOp{
	api.StepCreate: replication.QueuedCreate, api.StepWrite: replication.QueuedWrite, api.StepCopy: replication.QueuedCopy,
	api.StepSetAttr: replication.QueuedSetAttr, api.StepSetXattr: replication.QueuedSetXattr,
	api.StepRemoveXattr: replication.QueuedRemoveXattr, api.StepRevise: replication.QueuedRevise,
	api.StepLink: replication.QueuedLink, api.StepRename: replication.QueuedRename, api.StepUnlink: replication.QueuedUnlink,
	api.StepRmdir: replication.QueuedRmdir, api.StepReserve: replication.QueuedReserve,
}

// log is POST /fs/delegations/log?json=. None of its steps can reach the directory of all buckets.
func (s *Service) log(c *gin.Context) error {
	if _, err := s.requireHolder(c); err != nil {
		return err
	}
	length, err := httpx.IntParam(rest.Query(c), "json", 0, 1, api.MaxLogBytes)
	if err != nil {
		return err
	}
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	body, done, err := s.readBody(c, api.MaxLogBytes)
	defer done()
	if err != nil {
		return err
	}
	steps, err := parseLog(body, int(length))
	if err != nil {
		return err
	}
	applied, err := s.Node.ApplyLog(ctx, replication.QueuedLog{Steps: steps,
		Authorize: func(steps []replication.QueuedStep) (int, error) { return s.authorizeSteps(c, steps) }})
	if err != nil {
		return err
	}
	for i := range min(applied.Steps, len(steps)) {
		s.IO.CountReceived(int64(len(steps[i].Content)))
	}
	out := api.LogApplied{Steps: applied.Steps}
	for _, run := range applied.Runs {
		out.Runs = append(out.Runs, api.LogRun(run))
	}
	for _, n := range s.Scope.VisibleAfterLog(c, applied.Inodes) {
		out.Attrs = append(out.Attrs, s.Records.WithSpace(c, n).Record())
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// readBody reads a request's whole body, of at most so many bytes. done ends the use of the result,
// also after an error.
func (s *Service) readBody(c *gin.Context, limit int64) (_ []byte, done func(), _ error) {
	body, _, err := s.IO.OpenWhole(c)
	if err != nil {
		return nil, func() {}, err
	}
	raw, done, err := admit.Of(c.Request.Context()).BorrowDocument(io.LimitReader(body, limit+1), limit)
	if err == nil && int64(len(raw)) > limit {
		err = rest.TooLarge(limit)
	}
	return raw, done, err
}

// authorizeSteps implements replication.QueuedLog.Authorize.
func (s *Service) authorizeSteps(c *gin.Context, steps []replication.QueuedStep) (allowed int, _ error) {
	authorize, err := s.Scope.StepAuthorizer(c, steps)
	for err == nil && allowed < len(steps) {
		step := &steps[allowed]
		if err = authorize(step); err == nil {
			err = s.checkName(c, step)
		}
		if err == nil {
			allowed++
		}
	}
	return allowed, err
}

// checkName refuses the names that belong to the snapshots and to the frontends.
func (s *Service) checkName(c *gin.Context, step *replication.QueuedStep) error {
	switch step.Op {
	case replication.QueuedCreate, replication.QueuedLink:
		return s.Keys.CheckNewName(c, step.Dir, step.Name)
	case replication.QueuedRename:
		return s.Keys.CheckNewName(c, step.NewDir, step.NewName)
	case replication.QueuedSetXattr, replication.QueuedRemoveXattr:
		if scope.IsFrontendXattr(step.Name) {
			return scope.FrontendXattrError(step.Name)
		}
	}
	return nil
}

// parseLog parses an api.Log of the given length, followed by the contents of its steps and its padding.
func parseLog(body []byte, length int) ([]replication.QueuedStep, error) {
	errLengths := object.Errorf(object.KindInvalid, "the length of the JSON and the sizes in it do not add up to the body's %d bytes", len(body))
	if length < 0 || length > len(body) {
		return nil, errLengths
	}
	var in api.Log
	if err := rest.DecodeJSON("log", body[:length], &in); err != nil {
		return nil, err
	}
	if len(in.Steps) > api.MaxLogSteps || len(in.Steps) == 0 && in.Padding == 0 {
		return nil, object.Errorf(object.KindInvalid, "a log has up to %d steps, and at least one unless it is padded", api.MaxLogSteps)
	}
	data, steps := body[length:], make([]replication.QueuedStep, len(in.Steps))
	for i := range in.Steps {
		step := &in.Steps[i]
		if step.Size < 0 || step.Size > len(data) {
			return nil, errLengths
		}
		step.Content, data = data[:step.Size:step.Size], data[step.Size:]
		var err error
		if steps[i], err = stepOf(step); err != nil {
			return nil, err
		}
	}
	if len(data) != in.Padding {
		return nil, errLengths
	}
	return steps, nil
}

func stepOf(in *api.Step) (out replication.QueuedStep, err error) {
	out = replication.QueuedStep{Op: stepOps[in.Op], Seq: in.Seq, At: in.At, Ctime: in.Ctime,
		Dir: object.InodeID(in.Dir), Name: string(in.Name), NewDir: object.InodeID(in.NewDir), NewName: string(in.NewName),
		Part: object.InodeID(in.Part), Inode: object.InodeID(in.Inode), Seen: in.Seen, Over: object.InodeID(in.Over), OverSeen: in.OverSeen,
		Source: object.InodeID(in.Source), SourceSeen: in.SourceSeen, SourceOffset: in.SourceOffset, Tail: in.Tail,
		Value: in.Value, Append: in.Append, Truncate: in.Truncate, Content: in.Content}
	switch {
	case out.Op == 0:
		return out, object.Errorf(object.KindInvalid, "%q is not an operation of a log", in.Op)
	case len(in.Ranges) > api.MaxRanges:
		return out, object.Errorf(object.KindInvalid, "a step has up to %d ranges", api.MaxRanges)
	case in.Node != nil:
		out.Node, err = wire.NewNode(*in.Node)
	}
	for _, r := range in.Ranges {
		out.Ranges = append(out.Ranges, replication.Range(r))
	}
	attr, attrErr := wire.SetAttr(in.Attr)
	out.Attr = attr
	return out, cmp.Or(err, attrErr)
}

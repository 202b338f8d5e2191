package delegations

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var batchOps = map[string]replication.DelegatedOp{
	api.BatchCreate: replication.DelegatedCreate, api.BatchUnlink: replication.DelegatedUnlink,
	api.BatchRename: replication.DelegatedRename, api.BatchSetAttr: replication.DelegatedSetAttr,
	api.BatchClaim: replication.DelegatedClaim, api.BatchRmdir: replication.DelegatedRmdir,
	api.BatchFill: replication.DelegatedFill,
}

// batch is POST /fs/delegations/batch?json=. None of its calls can reach the directory of all
// buckets.
func (s *Service) batch(c *gin.Context) error {
	if _, err := s.requireHolder(c); err != nil {
		return err
	}
	q := rest.Query(c)
	length, err := httpx.IntParam(q, "json", 0, 1, api.MaxBatchBytes)
	if err != nil {
		return err
	}
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	body, done, err := s.readBody(c, api.MaxBatchBytes)
	defer done()
	if err != nil {
		return err
	}
	batch, err := parseBatch(body, int(length))
	if err == nil {
		err = parseOvertakes(c.GetHeader(api.HeaderOvertakes), batch.Calls)
	}
	if err != nil {
		return err
	}
	applied, err := s.applyAllowed(ctx, c, batch)
	if err != nil {
		return err
	}
	for _, call := range batch.Calls[:applied.Calls] {
		s.IO.CountReceived(int64(len(call.Content)))
	}
	out := api.BatchApplied{Calls: applied.Calls, Index: applied.Index, Entry: applied.Entry}
	if applied.Calls < len(batch.Calls) {
		out.Index = 0 // it stands for the whole batch
	}
	for _, claim := range applied.Claims {
		out.Claims = append(out.Claims, api.DirectoryClaim{Dir: api.ID(claim.Dir), Index: claim.Index})
	}
	for _, n := range s.Scope.VisibleResults(c, batch, applied.Inodes) {
		out.Attrs = append(out.Attrs, s.Records.WithSpace(c, n).Record())
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// applyAllowed applies the calls before the first that the caller may not make. An error belongs to
// the first call, so the mount has to send that one again.
func (s *Service) applyAllowed(ctx context.Context, c *gin.Context, batch replication.DelegatedBatch) (none replication.DelegatedApplied, _ error) {
	authorize, err := s.Scope.BatchAuthorizer(c, batch)
	if err != nil {
		return none, err
	}
	for i, call := range batch.Calls {
		if call.Op == replication.DelegatedCreate {
			call.NewName = call.Name
		}
		refusal := authorize(call)
		if refusal == nil {
			refusal = s.Keys.CheckNewName(c, call.Dir, call.NewName)
		}
		if refusal == nil {
			continue
		}
		if object.IsKind(refusal, object.KindStale) { // an earlier attempt may have removed the directory
			if applied, err := s.Node.ReplayBatch(ctx, batch); err != nil || applied.Calls > 0 {
				return applied, err
			}
		}
		if i == 0 {
			return none, refusal
		}
		batch.Calls, batch.Reserve = batch.Calls[:i], false
		break
	}
	return s.Node.ApplyBatch(ctx, batch)
}

// parseOvertakes gives each call its part of api.HeaderOvertakes.
func parseOvertakes(header string, calls []replication.DelegatedCall) error {
	if header == "" {
		return nil
	}
	counts := strings.SplitN(header, ",", len(calls)+1)
	for i, text := range counts {
		count, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
		if err != nil || len(counts) != len(calls) {
			return object.Errorf(object.KindInvalid, "%s needs a count for each of the %d calls", api.HeaderOvertakes, len(calls))
		}
		calls[i].Overtakes = int(count)
	}
	return nil
}

// parseBatch parses an api.Batch of the given length, followed by the contents of its files.
func parseBatch(body []byte, length int) (out replication.DelegatedBatch, err error) {
	errLengths := object.Errorf(object.KindInvalid, "the length of the JSON and the sizes in it do not add up to the body's %d bytes", len(body))
	if length < 0 || length > len(body) {
		return out, errLengths
	}
	var in api.Batch
	if err := rest.DecodeJSON("batch", body[:length], &in); err != nil {
		return out, err
	}
	data, names := body[length:], 0
	for _, call := range in.Calls {
		if call.Size < 0 || call.Size > len(data) {
			return out, errLengths
		}
		if names += len(call.Names) + len(call.Subdirs); names > api.MaxBatchNames || len(out.Calls) == api.MaxBatchCalls {
			return out, object.Errorf(object.KindInvalid, "a batch has up to %d calls, and claims up to %d names", api.MaxBatchCalls, api.MaxBatchNames)
		}
		call.Content, data = data[:call.Size], data[call.Size:]
		parsed, err := callOf(call)
		if err != nil {
			return out, err
		}
		out.Calls = append(out.Calls, parsed)
	}
	if out.Reserve, out.Unconditional = in.Reserve, !in.Conditional; len(data) > 0 {
		return out, errLengths
	}
	return out, nil
}

func callOf(in api.BatchCall) (out replication.DelegatedCall, err error) {
	out = replication.DelegatedCall{Op: batchOps[in.Op], Dir: object.InodeID(in.Dir), Inode: object.InodeID(in.Inode),
		Name: string(in.Name), NewName: string(in.NewName), At: in.At, Content: in.Content,
		SeenChange: in.Seen.Change, SeenCtime: in.Seen.Ctime, Unfilled: in.Unfilled, Part: object.InodeID(in.Part)}
	if out.Op == 0 {
		return out, object.Errorf(object.KindInvalid, "%q is not an operation of a batch: use create, fill, unlink, rmdir, rename, setattr or claim", in.Op)
	}
	for _, name := range in.Names {
		out.Names = append(out.Names, string(name))
	}
	for _, name := range in.Subdirs {
		out.Subdirs = append(out.Subdirs, string(name))
	}
	if in.Node != nil {
		if out.Node, err = wire.NewNode(*in.Node); err != nil {
			return out, err
		}
	}
	out.Attr, err = wire.SetAttr(in.Attr)
	return out, err
}

package copies

import (
	"context"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/internal/tracing"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Handler serves this node's chunks to the other nodes; give it to
// transport.Node.HandleHTTP.
func (s *Store) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /chunks/{id}", s.handle(s.servePut))
	mux.HandleFunc("GET /chunks/{id}", s.handle(s.serveRead)) // HEAD too
	mux.HandleFunc("POST /chunks/{id}/repair", s.handle(s.serveRepair))
	mux.HandleFunc("POST "+batchPath, s.handle(s.serveBatch))
	mux.HandleFunc("POST /chunks/delete", s.handle(s.serveDelete))
	mux.HandleFunc("POST /chunks/list", s.serveList)
	mux.HandleFunc("POST /chunks/compare", s.serveCompare)
	return mux
}

func (s *Store) handle(fn func(http.ResponseWriter, *http.Request, want) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := s.enter()
		var ask want
		if err == nil {
			defer s.tasks.Done()
			id := r.PathValue("id")
			if id == "" { // a list of chunks
				id = object.ChunkID{}.String()
			}
			ask, err = parseWant(id, r.URL.Query())
		}
		if err == nil {
			err = fn(w, r, ask)
		}
		if err == nil {
			return
		}
		w.Header().Set(headKind, object.KindOf(err).String())
		if place, perr := s.locate(ask.chunk.ID, ask.chunk.Scheme); perr == nil {
			w.Header().Set(headEpoch, strconv.FormatUint(place.since, 10))
		}
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func peerOf(r *http.Request) string {
	p, _ := transport.PeerOf(r.Context())
	return p.Node
}

func (s *Store) servePut(w http.ResponseWriter, r *http.Request, ask want) error {
	epoch, err := strconv.ParseUint(r.Header.Get(headEpoch), 10, 64)
	if err != nil {
		return invalid("%s: %w", headEpoch, err)
	}
	sum, err := strconv.ParseUint(r.Header.Get(headSum), 16, 32)
	if err != nil {
		return invalid("%s: %w", headSum, err)
	}
	sha, err := declaredSHA(r.Header)
	if err != nil {
		return err
	}
	n := r.ContentLength
	if n <= 0 || n > chunk.MaxLength {
		return invalid("a chunk must have 1 to %d bytes, not %d", chunk.MaxLength, n)
	}
	peer := peerOf(r)
	if err := s.admit(r.Context(), peer, ask, epoch, n); err != nil {
		// Who is sent away in the middle of a body may not get to read why.
		return errors.Join(err, s.drain(w, r))
	}
	defer s.served.release(peer, n)
	var pieces [][]byte
	defer func() {
		for _, piece := range pieces {
			iobuf.Put(piece)
		}
	}()
	crc, err := s.receive(w, r, func(size int64) []byte {
		piece := iobuf.Get(chunk.FrameSize)[:size]
		pieces = append(pieces, piece)
		return piece
	})
	if err != nil {
		return err
	}
	if crc != uint32(sum) {
		return object.Errorf(object.KindDigest, "the chunk was damaged in transit")
	}
	t := s.takeFor(w, r, ask, epoch, pieces, sha)
	if t.err != nil {
		return t.err
	}
	w.Header().Set(headSHA, hex.EncodeToString(t.ref.SHA256[:]))
	w.WriteHeader(http.StatusCreated)
	return nil
}

// declaredSHA returns the hash that the sender of a chunk computed, or nil if it sent none.
func declaredSHA(h http.Header) (func() [32]byte, error) {
	if h.Get(headSHA) == "" {
		return nil, nil
	}
	sha, err := parseSHA(h.Get(headSHA))
	return func() [32]byte { return sha }, err
}

// takeFor is take that tells the client now and then, by an interim answer, that
// the disks are busy but move. It waits for a disk that hangs: so does the memory.
func (s *Store) takeFor(w http.ResponseWriter, r *http.Request, ask want, epoch uint64, pieces [][]byte, sha func() [32]byte) taken {
	began, done := time.Now(), make(chan taken, 1)
	s.background(func() { done <- s.take(r.Context(), ask.chunk.ID, ask.chunk.Scheme, epoch, pieces, sha) })
	tick := time.NewTicker(s.o.Stall / beats)
	defer tick.Stop()
	for {
		select {
		case t := <-done:
			return t
		case <-tick.C:
			if s.diskMoves(began) {
				w.WriteHeader(http.StatusProcessing)
			}
		}
	}
}

// admit takes room for an upload, unless it comes under an old map. While a body
// is unread, the server does not notice that the client left: the wait has a
// deadline of its own.
func (s *Store) admit(ctx context.Context, peer string, ask want, epoch uint64, n int64) error {
	err := s.current(ask.chunk.ID, ask.chunk.Scheme, epoch)
	if object.IsKind(err, object.KindUnavailable) && s.o.Newer != nil {
		// A bucket is the first of its width: our map lags.
		wait, cancel := context.WithTimeout(ctx, s.o.Stall/2)
		if err = s.o.Newer(wait, epoch); err == nil {
			err = s.current(ask.chunk.ID, ask.chunk.Scheme, epoch)
		}
		cancel()
	}
	if err != nil {
		return err
	}
	return s.served.acquire(ctx, peer, n, s.o.Stall/2)
}

// receive reads a request's body, at most one frame at a time, into the buffers that next returns.
// It returns the body's CRC32C. The sender must keep making progress.
func (s *Store) receive(w http.ResponseWriter, r *http.Request, next func(size int64) []byte) (crc uint32, err error) {
	rc, end := http.NewResponseController(w), time.Now().Add(attemptBound)
	for left := r.ContentLength; left > 0; left -= chunk.FrameSize {
		deadline := time.Now().Add(s.o.Stall)
		if deadline.After(end) {
			deadline = end
		}
		if err := rc.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
		piece := next(min(left, chunk.FrameSize))
		if _, err := io.ReadFull(r.Body, piece); err != nil {
			return 0, object.Errorf(object.KindIncomplete, "the chunk is incomplete: %w", err)
		}
		crc = crc32.Update(crc, castagnoli(), piece)
	}
	// A deadline left behind would look like a client that left, once it passes.
	return crc, rc.SetReadDeadline(time.Time{})
}

// drain discards a request's body.
func (s *Store) drain(w http.ResponseWriter, r *http.Request) error {
	buf := iobuf.Get(chunk.FrameSize)
	defer iobuf.Put(buf)
	_, err := s.receive(w, r, func(size int64) []byte { return buf[:size] })
	return err
}

// current refuses an epoch older than that of the chunk's group here.
func (s *Store) current(id object.ChunkID, scheme Scheme, epoch uint64) error {
	site, err := s.o.Locate(id, scheme)
	if err != nil {
		return err
	}
	if epoch < site.Since {
		return &newer{site.Since, object.Errorf(object.KindStale, "the chunk was placed by the map of epoch %d, its group changed at %d", epoch, site.Since)}
	}
	return nil
}

// taken is what take answers.
type taken struct {
	ref chunk.Ref
	err error
}

// take makes a copy or shard durable here, unless it was placed under an old map.
// That is looked at again once it is durable: who adopts a new epoch lists its
// chunks after that, and what is acknowledged under the old one must be in the list.
// If sha is nil, the local store computes the hash.
func (s *Store) take(ctx context.Context, id object.ChunkID, scheme Scheme, epoch uint64, pieces [][]byte, sha func() [32]byte) (t taken) {
	if t.err = s.current(id, scheme, epoch); t.err != nil {
		return t
	}
	ctx, span := traceDisk(ctx, "chunk.write", id)
	t.ref, t.err = s.o.Local.PutPiecesHash(ctx, id, pieces, sha)
	span.Int("bucketdb.length", t.ref.Length)
	span.End(t.err)
	if t.err == nil {
		s.lastPut.Store(time.Now().UnixMilli())
		t.err = s.current(id, scheme, epoch)
	}
	return t
}

func (s *Store) serveRead(w http.ResponseWriter, r *http.Request, ask want) error {
	if r.Method == http.MethodHead && r.URL.Query().Get("index") != "" {
		return s.servePresence(r.Context(), w, ask)
	}
	peer := peerOf(r)
	if err := s.gets.acquire(r.Context(), peer, 1, s.o.Stall/2); err != nil {
		return err
	}
	defer s.gets.release(peer, 1)
	if r.URL.Query().Get("verify") != "" {
		if err := s.vouch(r.Context(), ask.chunk.ID); err != nil {
			return err
		}
	}
	if r.Method == http.MethodHead {
		s.o.Local.Uncache(ask.chunk.ID)
	}
	from, done := s.readerFor(ask)
	defer done()
	k, err := openIn(r.Context(), from, ask.chunk, ask.shard)
	if err != nil {
		return err
	}
	w.Header().Set(headLength, strconv.FormatInt(k.length, 10))
	w.Header().Set(headSHA, hex.EncodeToString(k.whole[:]))
	if r.Method == http.MethodHead {
		w.Header().Set(headSize, strconv.FormatInt(k.size, 10))
		return nil
	}
	w.Header().Set(headStored, hex.EncodeToString(k.sha[:]))
	n := max(0, min(ask.len, k.length-ask.off))
	w.Header().Set("Content-Length", strconv.FormatInt(wireLength(ask.off, n), 10))
	var gone error
	err = s.eachFrame(r.Context(), from, ask.chunk.ID, k.sha, ask.off, n, func(b []byte) error {
		gone = writeFrame(w, b)
		return gone
	})
	if err != nil && gone == nil {
		gone = writeFailure(w, err) // shorter than was declared: the connection ends behind it
	}
	if gone != nil {
		s.log.Debug("a node disconnected while reading a chunk", "node", peer, "err", gone)
	}
	return nil
}

// kept is what this node keeps of a chunk.
type kept struct {
	sha    [32]byte // of what is in the local store
	length int64    // of it, without the trailer of a shard
	whole  [32]byte // SHA-256 of the chunk
	size   int64    // length of the chunk
}

// open finds this node's copy or shard, and refuses one that is not what is
// asked for: KindCorrupt. Its frames are not read.
func (s *Store) open(ctx context.Context, c Chunk, shard int) (kept, error) {
	return openIn(ctx, s.o.Local, c, shard)
}

func openIn(ctx context.Context, from chunkReader, c Chunk, shard int) (kept, error) {
	info, err := from.Stat(ctx, c.ID)
	if err != nil {
		return kept{}, err
	}
	k := kept{sha: info.SHA256, length: info.Length, whole: info.SHA256, size: info.Length}
	if c.Scheme.Coded() {
		t, err := readTrailer(ctx, from, c.ID, info.Ref)
		if err == nil {
			err = t.fits(c.Scheme, shard)
		}
		if err != nil {
			return kept{}, err
		}
		k.length, k.whole, k.size = info.Length-trailerSize, t.whole, t.length
	}
	if c.SHA256 != ([32]byte{}) && c.SHA256 != k.whole {
		return kept{}, object.Errorf(object.KindCorrupt, "the stored data has SHA-256 %x, expected %x", k.whole, c.SHA256)
	}
	return k, nil
}

// traceDisk begins the span of a read or write of this node's store.
func traceDisk(ctx context.Context, name string, id object.ChunkID) (context.Context, tracing.Span) {
	ctx, span := tracing.Child(ctx, tracing.Internal, name)
	if span.Recording() {
		span.Text("bucketdb.chunk", id.String())
	}
	return ctx, span
}

// serveRepair takes a report about this node's copy; Run looks into it.
func (s *Store) serveRepair(w http.ResponseWriter, _ *http.Request, ask want) error {
	c := ask.chunk
	c.Length = ask.len
	s.hint(hint{chunk: c, node: s.o.Self})
	w.WriteHeader(http.StatusAccepted)
	return nil
}

// serveCompare hears that this node lacks chunks that were written while it was away.
func (s *Store) serveCompare(w http.ResponseWriter, r *http.Request) {
	n, err := strconv.Atoi(r.URL.Query().Get("n"))
	if err != nil || n < 1 {
		http.Error(w, "n must be the number of chunks that this node is missing", http.StatusBadRequest)
		return
	}
	s.log.Info("chunks were written while this node was offline; fetching them", "chunks", n, "reported_by", peerOf(r))
	if s.o.CatchUp != nil {
		s.o.CatchUp(n)
	} else {
		s.lacks(s.o.Self, n)
	}
	w.WriteHeader(http.StatusAccepted)
}

// smallBody reads a request's list of chunks, of at most limit bytes.
func (s *Store) smallBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	if err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(s.o.Stall)); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		return nil, object.Errorf(object.KindIncomplete, "the list of chunks is incomplete: %w", err)
	}
	return body, http.NewResponseController(w).SetReadDeadline(time.Time{})
}

func (s *Store) serveDelete(w http.ResponseWriter, r *http.Request, _ want) error {
	body, err := s.smallBody(w, r, maxDelete*object.ChunkIDSize)
	if err != nil {
		return err
	}
	ids, err := parseIDs(body)
	if err != nil {
		return err
	}
	return s.deleteHere(r.Context(), ids)
}

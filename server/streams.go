package server

import "github.com/skshohagmiah/bucketdb/storage/object"

// beginStream counts a stream or a long poll against MaxStreams. Call end, also after an error.
func (s *Server) beginStream() (end func(), err error) {
	if s.streams.Add(1) > int64(s.opts.MaxStreams) {
		err = object.Errorf(object.KindOverload, "the server has reached its limit of %d requests in flight", s.opts.MaxStreams)
	}
	return func() { s.streams.Add(-1) }, err
}

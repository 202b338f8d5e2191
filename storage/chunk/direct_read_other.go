//go:build !linux

package chunk

func (*chunkFile) readDirect(int64, []byte) bool { return false }

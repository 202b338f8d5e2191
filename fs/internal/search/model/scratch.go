package model

// Scratch is the content of a file that only one descriptor reaches. That sees its own changes at once.
type Scratch string

// Size returns the file's size.
func (s Scratch) Size() int64 { return int64(len(s)) }

// Read returns a range, up to the end of the file.
func (s Scratch) Read(offset, length int64) string {
	return string(s[min(offset, s.Size()):min(offset+length, s.Size())])
}

// Write fills any gap before the data with zeros.
func (s *Scratch) Write(offset int64, data string) { *s = Scratch(overwrite(string(*s), offset, data)) }

// Punch puts zeros in a range, and keeps the size.
func (s *Scratch) Punch(offset, length int64) { s.Write(offset, zeros(min(length, s.Size()-offset))) }

// Truncate shortens the file, or adds zeros.
func (s *Scratch) Truncate(size int64) { *s = Scratch(resize(string(*s), size)) }

package dirty

// Span is the byte range [From, To).
type Span struct{ From, To int64 }

func (s Span) Empty() bool { return s.From >= s.To }

// Intersect returns the part of s that o covers too.
func (s Span) Intersect(o Span) Span { return Span{max(s.From, o.From), min(s.To, o.To)} }

// Hull returns the smallest span that covers both.
func (s Span) Hull(o Span) Span {
	switch {
	case s.Empty():
		return o
	case o.Empty():
		return s
	}
	return Span{min(s.From, o.From), max(s.To, o.To)}
}

// Clip zeroes the parts of spans past size in buf, and returns the rest.
func Clip(spans []Span, size, off int64, buf []byte) []Span {
	var in []Span
	for _, s := range spans {
		to := max(s.From, min(s.To, size))
		clear(buf[to-off : s.To-off])
		if s.From < to {
			in = append(in, Span{s.From, to})
		}
	}
	return in
}

func RoundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }

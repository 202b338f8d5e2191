package journal

import "encoding/binary"

// Values are written for each lookup and each open, where reflection would cost more than the rest of
// the bookkeeping. So a value lists its fields itself, once for both directions.

// Value is a pointer to one of this package's types.
type Value interface {
	kind() kind
	fields(*codec)
}

// codec encodes fields as varints, or decodes them. Fields beyond the end of the data are zero, so a
// later build can append some to a value.
type codec struct {
	data     []byte
	decoding bool
}

// Encode returns the bytes of a value.
func Encode(v Value) []byte {
	var c codec
	v.fields(&c)
	return c.data
}

// Decode is the inverse of Encode.
func Decode(data []byte, v Value) { v.fields(&codec{data, true}) }

func number[T ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~int | ~int64](c *codec, fields ...*T) {
	for _, field := range fields {
		if !c.decoding {
			c.data = binary.AppendUvarint(c.data, uint64(*field))
		} else if value, n := binary.Uvarint(c.data); n > 0 {
			*field, c.data = T(value), c.data[n:]
		} else {
			*field, c.data = 0, nil
		}
	}
}

func (c *codec) flags(fields ...*bool) {
	var set uint64
	for i, field := range fields {
		if *field {
			set |= 1 << i
		}
	}
	if number(c, &set); c.decoding {
		for i, field := range fields {
			*field = set&(1<<i) != 0
		}
	}
}

// length encodes or decodes the length of something whose every element takes a byte or more.
func (c *codec) length(n int) int {
	length := uint64(n)
	if number(c, &length); c.decoding {
		return int(min(length, uint64(len(c.data))))
	}
	return n
}

func (c *codec) text(fields ...*string) {
	for _, field := range fields {
		if n := c.length(len(*field)); c.decoding {
			*field, c.data = string(c.data[:n]), c.data[n:]
		} else {
			c.data = append(c.data, *field...)
		}
	}
}

// optional encodes or decodes fields that may be nil.
func optional[T ~uint32 | ~int64](c *codec, fields ...**T) {
	for _, field := range fields {
		set := *field != nil
		if c.flags(&set); c.decoding && set {
			*field = new(T)
		}
		if set {
			number(c, *field)
		}
	}
}

func list[T any](c *codec, field *[]T, each func(*T, *codec)) {
	if n := c.length(len(*field)); c.decoding && n > 0 {
		*field = make([]T, n)
	}
	for i := range *field {
		each(&(*field)[i], c)
	}
}

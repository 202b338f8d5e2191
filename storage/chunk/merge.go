package chunk

import (
	"errors"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// source returns the next entries of a sequence in ID order, and none at its end.
type source func() ([]entry, error)

// errEnough ends a merge without an error.
var errEnough = errors.New("enough entries")

// merge calls fn for each ID of the sources, in order, with the entry of the first source that has it.
func merge(sources []source, fn func(entry) error) error {
	return mergeCounting(sources, func(e entry, _ int) error { return fn(e) })
}

// mergeCounting is merge that also gives fn the number of sources with the ID.
func mergeCounting(sources []source, fn func(e entry, sources int) error) error {
	heads, ended := make([][]entry, len(sources)), make([]bool, len(sources))
	for {
		least := -1
		for i, next := range sources {
			if len(heads[i]) == 0 && !ended[i] {
				var err error
				if heads[i], err = next(); err != nil {
					return err
				}
				ended[i] = len(heads[i]) == 0
			}
			if !ended[i] && (least < 0 || heads[i][0].id.Compare(heads[least][0].id) < 0) {
				least = i
			}
		}
		if least < 0 {
			return nil
		}
		e, count := heads[least][0], 0
		for i, head := range heads {
			if len(head) > 0 && head[0].id == e.id {
				heads[i], count = head[1:], count+1
			}
		}
		if err := fn(e, count); err == errEnough {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// concat returns the entries of one source after those of another.
func concat(sources []source) source {
	return func() ([]entry, error) {
		for ; len(sources) > 0; sources = sources[1:] {
			if list, err := sources[0](); err != nil || len(list) > 0 {
				return list, err
			}
		}
		return nil, nil
	}
}

// eachDifference calls fn for each ID that only one of two sources has, in order.
func eachDifference(a, b source, fn func(object.ChunkID) error) error {
	return mergeCounting([]source{a, b}, func(e entry, sources int) error {
		if sources == 2 {
			return nil
		}
		return fn(e.id)
	})
}

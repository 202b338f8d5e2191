package chunk

import "errors"

// source returns the next entries of a sequence in ID order, and none at its end.
type source func() ([]entry, error)

// errEnough ends a merge without an error.
var errEnough = errors.New("enough entries")

// merge calls fn for each ID of the sources, in order, with the entry of the first source that has it.
func merge(sources []source, fn func(entry) error) error {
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
		e := heads[least][0]
		for i, head := range heads {
			if len(head) > 0 && head[0].id == e.id {
				heads[i] = head[1:]
			}
		}
		if err := fn(e); err == errEnough {
			return nil
		} else if err != nil {
			return err
		}
	}
}

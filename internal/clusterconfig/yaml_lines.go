package clusterconfig

import (
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// A file is checked after its conversion to JSON, which has no line numbers. The decoder names the place of
// its errors. That of an invalid setting is found by experiment: it is the innermost field or item that gives
// the same message when all its siblings are left out.

// lineAt returns the line of a place below n, or of the alias or merge that leads there.
func lineAt(n *yaml.Node, place jsontext.Pointer) int {
	line := n.Line
	for name := range place.Tokens() {
		var next *yaml.Node
		for i, child := range n.Content {
			if n.Kind == yaml.SequenceNode && strconv.Itoa(i) == name {
				line, next = child.Line, child
			} else if n.Kind == yaml.MappingNode && i%2 == 0 && child.Value == name {
				line, next = child.Line, n.Content[i+1]
			}
		}
		if n = next; n == nil {
			break
		}
	}
	return line
}

// maxLocated bounds the errors that get a line number, since each takes some passes over the file.
const maxLocated = 20

// withLines puts a line number before each message of err, which may be nil.
func withLines(root *yaml.Node, err error) error {
	if err == nil {
		return nil
	}
	messages := strings.Split(err.Error(), "\n")
	for i, message := range messages[:min(len(messages), maxLocated)] {
		line := lineOfCause(root.Content[0], func() bool {
			err := checkTree(root)
			return err != nil && slices.Contains(strings.Split(err.Error(), "\n"), message)
		})
		if line > 0 {
			messages[i] = fmt.Sprintf("line %d: %s", line, message)
		}
	}
	return invalid("%s", strings.Join(messages, "\n"))
}

func checkTree(root *yaml.Node) error {
	converted, err := toJSON(root)
	if err != nil {
		return err
	}
	d, err := decodeFields(converted)
	if err != nil {
		return err
	}
	return d.normalize()
}

// lineOfCause returns the line of the innermost part of n that suffices for the failure, or 0.
func lineOfCause(n *yaml.Node, fails func() bool) int {
	all, width := n.Content, 1
	if n.Kind == yaml.MappingNode {
		width = 2 // a name and its value
	}
	defer func() { n.Content = all }()
	n.Content = nil
	if fails() {
		return 0
	}
	for part := range slices.Chunk(all, width) {
		n.Content = part
		if fails() {
			return max(part[0].Line, lineOfCause(part[width-1], fails))
		}
	}
	return 0
}

package escape

import "strings"

var plainInShell = PrintableExcept(" !\"#$&'()*;<>?[\\]^`{|}~")

// Shell returns text as one word of a command that a message suggests.
func Shell(text string) string {
	if text != "" && plainInShell.All(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

package human

import (
	"fmt"
	"strings"
)

// Abridge shortens the very long lines of a message, which arise when an error quotes its input. It
// keeps both ends of such a line, because they name the operation and the cause.
func Abridge(message string) string {
	const longest, head, tail = 2000, 300, 400
	lines := strings.Split(message, "\n")
	for i, line := range lines {
		if len(line) > longest {
			short := fmt.Sprintf("%s[%d bytes omitted]%s", line[:head], len(line)-head-tail, line[len(line)-tail:])
			lines[i] = strings.ToValidUTF8(short, "")
		}
	}
	return strings.Join(lines, "\n")
}

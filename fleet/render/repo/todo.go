package repo

import "strings"

// readTodo reads what `atoll fleet import` has left to do. Each entry refuses a push, but not the loading of the
// repository, so that `atoll fleet lock` works meanwhile.
func (l *loader) readTodo(list value) {
	for _, item := range list.list() {
		fields := item.fields("what", "try")
		text, try := fields["what"].required(item, "what"), fields["try"].text()
		item.out = &l.fleet.Objections
		item.finding(text, "%s", strings.TrimPrefix(try+"; then delete this entry", "; then "))
	}
}

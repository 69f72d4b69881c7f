package database

import (
	"errors"
	"strings"
	"testing"
)

func TestCompare(t *testing.T) {
	acks := []Ack{{ID: 1}, {ID: 2}, {ID: 4}, {ID: 5}}
	for _, row := range []struct {
		name, rows string
		damaged    bool
	}{
		{"exactly the acknowledged commits", "run|1|2 run|4|5 total|4|0", false},
		{"also commits whose answer was lost", "run|1|6 total|6|0", false},
		{"the last commit is missing", "run|1|4 total|4|0", true},
		{"the first commit is missing", "run|2|5 total|4|0", true},
		{"a commit in the middle is missing", "run|1|3 run|5|5 total|4|0", true},
		{"half a transaction", "run|1|5 total|4|0", true},
		{"an empty database", "", true},
		{"an error message", "run|1|5 malformed total|5|0", true},
	} {
		if err := compare(acks, strings.Fields(row.rows)); errors.Is(err, ErrDamaged) != row.damaged {
			t.Errorf("%s: got %v", row.name, err)
		}
	}
}

package dashboard

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// update is the answer to a poll. The browser sends Position back as "after", and Scope as "poll".
type update struct {
	Position string `json:"position"`
	Scope    string `json:"scope"`
	Sites    *Delta `json:"sites,omitempty"`
	Board    *Board `json:"board,omitempty"`
}

// poll answers at once with what changed after a position, so that a tab holds none of its browser's six connections.
// The first poll has no scope, and always gets the board.
func (d *Dashboard) poll(w http.ResponseWriter, r viewing) {
	fleet, query := d.cfg.Fleet, r.URL.Query()
	sum := sha256.Sum256([]byte(r.viewer.Scope))
	out := update{Position: query.Get("after"), Scope: hex.EncodeToString(sum[:8])}
	epoch, number, _ := strings.Cut(out.Position, ".")
	seq, err := strconv.ParseInt(number, 10, 64)
	first := query.Get("poll") == ""
	if err != nil || (!first && query.Get("poll") != out.Scope) {
		epoch = "" // the position is not valid, or the user's grants have changed: the browser fetches everything
	}
	if now, _ := fleet.position(); first || now != seq || epoch != fleet.epoch {
		delta, boardChanged := fleet.Since(r.viewer, epoch, seq)
		out.Position = fmt.Sprintf("%s.%d", delta.Epoch, delta.Seq)
		if delta.Again || len(delta.Sites) > 0 || len(delta.Gone) > 0 {
			out.Sites = &delta
		}
		if boardChanged || first {
			board := fleet.Board(r.viewer)
			out.Board = &board
		}
	}
	answer(w, r.Request, out)
}

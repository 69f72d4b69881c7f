package wire

// Turn is the operation that disturbs one of a site's nodes now; see api.SiteTurn.
type Turn struct {
	Operation string `json:"operation"`
	Node      string `json:"node"`
}

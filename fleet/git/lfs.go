package git

import (
	"encoding/json"
	"net/http"

	"github.com/atollhq/atoll/fleet/render/textfile"
)

// refuseLFS answers the upload that Git LFS tries before a push. After a plain 404, Git LFS would tell the user to
// check that the repository exists.
func refuseLFS(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
	w.WriteHeader(http.StatusUnprocessableEntity)
	_ = json.NewEncoder(w).Encode(struct { // a client that has left needs no answer
		Message string `json:"message"`
	}{"the hub stores no Git LFS content: push with GIT_LFS_SKIP_PUSH=1. If an app reads such a file, " + textfile.TryPointer})
}

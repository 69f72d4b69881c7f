package git_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnLFSUploadGetsItsRemedy(t *testing.T) {
	answer := httptest.NewRecorder()
	newServer(t, t.TempDir()).ServeHTTP(answer, httptest.NewRequest(http.MethodPost, "/git/fleet.git/info/lfs/objects/batch", nil))
	if answer.Code != http.StatusUnprocessableEntity || !strings.Contains(answer.Body.String(), "GIT_LFS_SKIP_PUSH=1") {
		t.Errorf("%d %s", answer.Code, answer.Body)
	}
}

package download

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2"
	"oras.land/oras-go/v2/content"
	"oras.land/oras-go/v2/content/oci"
	"oras.land/oras-go/v2/registry/remote"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/internal/checktest"
)

func get(t *testing.T, url string) []byte {
	t.Helper()
	response := checktest.Must(http.Get(url))
	data, err := io.ReadAll(response.Body)
	checktest.NoError(t, errors.Join(err, response.Body.Close()))
	return data
}

// binaryIn returns the file in the arm64 image of a reference.
func binaryIn(t *testing.T, source oras.ReadOnlyTarget, reference string) string {
	t.Helper()
	options := oras.FetchBytesOptions{}
	options.TargetPlatform = &ocispec.Platform{OS: "linux", Architecture: "arm64"}
	_, data, err := oras.FetchBytes(t.Context(), source, reference, options)
	var manifest ocispec.Manifest
	checktest.NoError(t, errors.Join(err, json.Unmarshal(data, &manifest)))
	layer := checktest.Must(content.FetchAll(t.Context(), source, manifest.Layers[0])) // verifies the digest
	files := tar.NewReader(checktest.Must(gzip.NewReader(strings.NewReader(string(layer)))))
	checktest.Must(files.Next())
	return string(checktest.Must(io.ReadAll(files)))
}

func TestAgentImage(t *testing.T) {
	dir, mux := t.TempDir(), http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	mux.Handle("/", routetest.Mount(NewBinaries(dir).Routes(Hub{URL: server.URL})))
	describe := func() (image hubapi.AgentImage) {
		checktest.NoError(t, json.Unmarshal(get(t, server.URL+hubapi.PathAgentImage), &image))
		return image
	}
	put := func(name string, data []byte) string {
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		return filepath.Join(dir, name)
	}
	if image := describe(); image.Reference != "" || !strings.Contains(image.Remedy, dir) || image.Hub != server.URL {
		t.Errorf("without an agent: %+v", image)
	}

	put("atoll-agent-linux-amd64", []byte("for amd64"))
	put("atoll-agent-linux-arm64", []byte("for arm64"))
	first := describe()
	repository := checktest.Must(remote.NewRepository(first.Reference))
	repository.PlainHTTP = true
	if got := binaryIn(t, repository, first.Reference); got != "for arm64" {
		t.Errorf("the registry has %q", got)
	}
	archive := checktest.Must(oci.NewFromTar(t.Context(), put("agent.tar", get(t, server.URL+hubapi.PathAgentArchive))))
	if got := binaryIn(t, archive, first.Reference); got != "for arm64" {
		t.Errorf("the archive has %q", got)
	}

	put("atoll-agent-linux-arm64", []byte("the next version"))
	if got := binaryIn(t, repository, first.Reference); got != "the next version" || describe().Reference == first.Reference {
		t.Errorf("after an upgrade the old tag has %q, and the reference is %s", got, describe().Reference)
	}
}

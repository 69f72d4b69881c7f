package download

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/klauspost/compress/gzip"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

const agentEntrypoint = "atoll-agent"

// agentImage is an OCI image for each architecture, with the agent's binary as the only file. The same binaries give
// the same digests, so a restarted hub and its replicas serve the same image.
type agentImage struct {
	index ocispec.Descriptor
	blobs []blob
}

type blob struct {
	ocispec.Descriptor
	content io.ReaderAt
}

func (b blob) open() *io.SectionReader { return io.NewSectionReader(b.content, 0, b.Size) }

// agentBinary is the agent for one architecture.
type agentBinary struct{ arch, path string }

func buildAgentImage(binaries []agentBinary) (*agentImage, error) {
	image := &agentImage{}
	version := specs.Versioned{SchemaVersion: 2}
	index := ocispec.Index{Versioned: version, MediaType: ocispec.MediaTypeImageIndex}
	for _, binary := range binaries {
		layer, diffID, err := layerOf(binary.path)
		if err != nil {
			return nil, fmt.Errorf("build the agent's image from %s: %w", binary.path, err)
		}
		image.blobs = append(image.blobs, layer)
		platform := ocispec.Platform{OS: "linux", Architecture: binary.arch}
		config := image.addJSON(ocispec.MediaTypeImageConfig, ocispec.Image{
			Platform: platform, RootFS: ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{diffID}},
			Config: ocispec.ImageConfig{Entrypoint: []string{"/" + agentEntrypoint}, User: "65532:65532"},
		})
		manifest := image.addJSON(ocispec.MediaTypeImageManifest, ocispec.Manifest{
			Versioned: version, MediaType: ocispec.MediaTypeImageManifest, Config: config, Layers: []ocispec.Descriptor{layer.Descriptor},
		})
		manifest.Platform = &platform
		index.Manifests = append(index.Manifests, manifest)
	}
	image.index = image.addJSON(ocispec.MediaTypeImageIndex, index)
	return image, nil
}

func (i *agentImage) addJSON(mediaType string, document any) ocispec.Descriptor {
	data, _ := json.Marshal(document) // all callers pass plain structs
	d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	i.blobs = append(i.blobs, blob{d, bytes.NewReader(data)})
	return d
}

// layerOf writes to a file without a name, which takes no memory and is closed by the garbage collector once the last
// download of a replaced image has ended.
func layerOf(path string) (layer blob, diffID digest.Digest, err error) {
	binary, err := os.Open(path)
	if err != nil {
		return layer, "", err
	}
	defer func() { _ = binary.Close() }() // only read
	info, err := binary.Stat()
	if err != nil {
		return layer, "", err
	}
	file, err := os.CreateTemp("", "atoll-agent-layer-")
	if err != nil {
		return layer, "", err
	}
	plain, packed := digest.SHA256.Digester(), digest.SHA256.Digester()
	zipped := gzip.NewWriter(io.MultiWriter(file, packed.Hash()))
	archive := tar.NewWriter(io.MultiWriter(zipped, plain.Hash()))
	err = errors.Join(os.Remove(file.Name()), addFile(archive, agentEntrypoint, 0o755, io.NewSectionReader(binary, 0, info.Size())),
		archive.Close(), zipped.Close())
	size, seekErr := file.Seek(0, io.SeekCurrent)
	if err = errors.Join(err, seekErr); err != nil {
		return layer, "", errors.Join(err, file.Close())
	}
	return blob{ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayerGzip, Digest: packed.Digest(), Size: size}, file}, plain.Digest(), nil
}

func addFile(archive *tar.Writer, name string, mode int64, content *io.SectionReader) error {
	if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, Size: content.Size()}); err != nil {
		return err
	}
	_, err := io.Copy(archive, content)
	return err
}

// writeArchive writes the image as an OCI layout, which containerd imports under the name reference.
func (i *agentImage) writeArchive(w io.Writer, reference string) error {
	named := i.index
	named.Annotations = map[string]string{"io.containerd.image.name": reference, ocispec.AnnotationRefName: reference}
	var top agentImage
	top.addJSON("", ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion})
	top.addJSON("", ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: []ocispec.Descriptor{named}})
	archive := tar.NewWriter(w)
	for n, name := range []string{ocispec.ImageLayoutFile, ocispec.ImageIndexFile} {
		if err := addFile(archive, name, 0o644, top.blobs[n].open()); err != nil {
			return err
		}
	}
	for _, b := range i.blobs {
		if err := addFile(archive, "blobs/sha256/"+b.Digest.Encoded(), 0o644, b.open()); err != nil {
			return err
		}
	}
	return archive.Close()
}

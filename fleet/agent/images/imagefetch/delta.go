package imagefetch

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/layerdelta"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/download"
)

// minDeltaBytes is the size of a layer below which a delta is not worth its requests.
const minDeltaBytes = 64 << 10

// fetchAsDelta reports false, and no error, when the layer should be fetched whole. An interrupted uplink is an error:
// the next call continues with the delta.
func (c *Client) fetchAsDelta(ctx context.Context, req imagesource.Request, path string) (_ imagesource.Result, ok bool, _ error) {
	result := imagesource.Result{Path: fileName(req, "tar"), Plain: true, Digest: req.DiffID}
	if info, err := os.Stat(result.Path); err == nil && req.DiffID != "" {
		result.Size = info.Size()
		return result, true, nil
	}
	if _, err := os.Stat(fileName(req, "whole")); err == nil || req.Size < minDeltaBytes || !wire.Digest(req.DiffID).Valid() {
		return result, false, nil
	}
	base, ok := chooseBase(req.Layer, req.Bases)
	if !ok {
		return result, false, nil
	}
	path += "/" + base.Image + "/" + base.Manifest + "/" + base.Digest
	offer, err := c.offer(ctx, path)
	if err != nil || offer == nil {
		return result, false, err
	}
	delta := transfer{
		path: wire.PathImageDeltaData + path + "/" + string(offer.Digest), file: fileName(req, "delta-"+offer.Digest.Short()),
		digest: offer.Digest, size: offer.Size, progress: req.Progress,
	}
	if offer.Size >= req.Size || (req.Space > 0 && offer.Size-delta.stored()+offer.BaseSize+offer.TargetSize > req.Space) {
		return result, false, nil
	}
	err = c.download(ctx, delta)
	switch {
	case err == nil:
		err = rebuild(ctx, req, base, delta.file, offer)
	case statusOf(err) == http.StatusNotFound:
		return result, false, errors.New("the hub no longer has the delta, and will make it again")
	case !errors.Is(err, errMismatch):
		return result, false, err
	}
	if err == nil || ctx.Err() != nil {
		result.Size = offer.TargetSize
		return result, err == nil, err
	}
	c.cfg.Log.Warn("a layer's delta failed, fetching the whole layer", "layer", req.Digest, "base", base.Digest, "err", err)
	removeFiles(req, "")
	return result, false, os.WriteFile(fileName(req, "whole"), nil, 0o600)
}

// chooseBase returns the base that most likely is an earlier version of the layer: of similar size, at a similar
// position, and among equals the first.
func chooseBase(layer imagesource.Layer, bases []imagesource.Base) (imagesource.Base, bool) {
	bases = slices.DeleteFunc(slices.Clone(bases), func(b imagesource.Base) bool {
		_, err := joinDigests(b.Image, b.Manifest, b.Digest)
		return err != nil || b.Size < layer.Size/10 // so small a base cannot save the tenth that the hub requires
	})
	if len(bases) == 0 {
		return imagesource.Base{}, false
	}
	distance := func(b imagesource.Base) float64 {
		// In steps of 10 %, so that a chance difference in size does not select an older version.
		size := math.Round(math.Abs(math.Log(float64(b.Size+1)/float64(layer.Size+1))) / math.Log(1.1))
		return size + min(3, math.Abs(float64(b.Index-layer.Index)))
	}
	return slices.MinFunc(bases, func(a, b imagesource.Base) int { return cmp.Compare(distance(a), distance(b)) }), true
}

// offer returns nil if the hub has no delta for the pair.
func (c *Client) offer(ctx context.Context, path string) (offer *wire.DeltaOffer, err error) {
	var data []byte
	err = c.get(ctx, wire.PathImageDelta+path, "", func(answer *http.Response) (err error) {
		data, err = io.ReadAll(io.LimitReader(answer.Body, wire.MaxHello))
		return err
	})
	if status := statusOf(err); status == http.StatusNotFound || status == http.StatusServiceUnavailable {
		return nil, nil // a hub that no longer makes this format, or one that has been busy for too long
	}
	if err != nil || len(data) == 0 {
		return nil, err
	}
	inRange := func(size int64) bool { return size >= 0 && size <= layerdelta.MaxSize }
	offer = new(wire.DeltaOffer)
	if wire.Unmarshal(data, offer) != nil || !offer.Digest.Valid() || !inRange(offer.Size) || !inRange(offer.BaseSize) || !inRange(offer.TargetSize) {
		c.cfg.Log.Warn("the hub's offer of a delta is malformed, fetching the whole layer")
		return nil, nil
	}
	return offer, nil
}

// rebuild writes the layer's plain tar, and gives the file its final name once it matches the diffID. Both plain
// tars are synced as they grow: one sync of a whole layer stalls the datastore on the same disk, and the node then
// gives up its leadership.
func rebuild(ctx context.Context, req imagesource.Request, base imagesource.Base, deltaFile string, offer *wire.DeltaOffer) error {
	held, err := base.Open()
	if err != nil {
		return fmt.Errorf("open the base: %w", err)
	}
	defer func() { _ = held.Close() }()
	scratch, err := download.Open(fileName(req, "base"+partialSuffix), 0)
	if err != nil {
		return err
	}
	defer func() { _ = scratch.Discard() }()
	if err := os.Remove(fileName(req, "base"+partialSuffix)); err != nil { // so that a crash leaves nothing behind
		return err
	}
	plain, err := layerdelta.UnpackBase(ctx, held, offer.BaseSize, offer.BaseSize, scratch)
	if err != nil {
		return fmt.Errorf("unpack the base: %w", err)
	}
	delta, err := os.Open(deltaFile)
	if err != nil {
		return err
	}
	defer func() { _ = delta.Close() }()
	out, err := download.Open(fileName(req, "tar"+partialSuffix), 0) // from the start: an interrupted rebuild costs no uplink bytes
	if err != nil {
		return err
	}
	hash := sha256.New()
	err = layerdelta.Apply(ctx, io.MultiWriter(out, hash), plain, bufio.NewReader(delta), offer.TargetSize)
	if err == nil && hex.EncodeToString(hash.Sum(nil)) != wire.Digest(req.DiffID).Hex() {
		err = errors.New("the result does not match the layer's diffID")
	}
	if err != nil {
		return errors.Join(err, out.Discard())
	}
	return out.CloseAs(fileName(req, "tar"))
}

package imageserve

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/internal/layerdelta"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestDeltaOfARelease(t *testing.T) {
	ctx, store := t.Context(), imagestore.New(imagestore.Config{Dir: releasedtest.Open(t, "882947c5/hub/deltas").Dir()})
	layers := pair{digest.FromString("base"), digest.FromString("target")}
	stored, ok := newDeltas(Config{Derived: store}).load(ctx, layers)
	if !ok || stored.Offer == nil {
		t.Fatalf("the record is %+v, and its delta is there: %t", stored, ok)
	}
	base := make([]byte, stored.Offer.BaseSize)
	checktest.Must(rand.NewChaCha8([32]byte{}).Read(base))
	delta := checktest.Must(store.OpenDerived(ctx, layers.target, dataName(stored.Offer.Digest)))
	defer func() { checktest.NoError(t, delta.Close()) }()
	var target bytes.Buffer
	checktest.NoError(t, layerdelta.Apply(ctx, &target, io.NewSectionReader(bytes.NewReader(base), 0, int64(len(base))), delta, stored.Offer.TargetSize))
	if !bytes.Equal(target.Bytes(), append(base, "more"...)) {
		t.Error("the delta yields another layer")
	}
}

package content

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
)

// A transfer that continues after a cut may get its second half from another encoder.
func TestAUsedEncoderWritesWhatANewOneDoes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	blob := func(lines int) (data []byte) {
		for range lines {
			data = fmt.Appendf(data, "name: app%d\nport: %d\n", random.IntN(50), random.IntN(9000))
		}
		return data
	}
	for _, lines := range []int{20, 300, 20_000} {
		data := blob(lines)
		runtime.GC() // two collections empty the pool
		runtime.GC()
		first, err := Compress(data, nil)
		if err != nil {
			t.Fatal(err)
		}
		for range 10 {
			if _, err := Compress(blob(lines), nil); err != nil {
				t.Fatal(err)
			}
			if again, err := Compress(data, nil); err != nil || !bytes.Equal(first, again) {
				t.Fatalf("%d lines: %d bytes at first, and then %d others (%v)", lines, len(first), len(again), err)
			}
		}
	}
}

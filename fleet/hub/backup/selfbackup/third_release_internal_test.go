package selfbackup

import (
	"encoding/json"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestDestinationOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	var st state
	data := f.Read("hub-backups/" + stateKey)
	f.Must(format.Check(stateKey, data))
	if err := json.Unmarshal(data, &st); err != nil || st.Hub == "" || st.Since.IsZero() {
		t.Errorf("the state is %+v, %v", st, err)
	}
}

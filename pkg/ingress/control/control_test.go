package control

import (
	"bytes"
	"testing"
)

// helloV1 is what every released proxy sends to a supervisor of any later release.
const helloV1 = "AIC1\x00\x00\x00\x5a" + `{"sockets":[{"port":80},{"address":"192.0.2.1","port":443}],"message":{"binary":"/bin/x"}}`

func TestHelloKeepsItsForm(t *testing.T) {
	e, err := decode[Hello](bytes.NewReader([]byte(helloV1)))
	if err != nil || e.Message.Binary != "/bin/x" || len(e.Sockets) != 2 ||
		e.Sockets[0] != (socketName{Port: 80}) || e.Sockets[1].Address.String() != "192.0.2.1" {
		t.Errorf("got %+v, %v", e, err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(helloV1))
	f.Add([]byte("AIC1\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := decode[Hello](bytes.NewReader(data)); err == nil && !bytes.HasPrefix(data, []byte(magic)) {
			t.Error("a message without the magic was accepted")
		}
	})
}

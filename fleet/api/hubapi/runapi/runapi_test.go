package runapi_test

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestPodsAreRefusedByField(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Finalizers: []string{"a/b"}}, Spec: corev1.PodSpec{
		Affinity: &corev1.Affinity{}, Containers: []corev1.Container{{Name: "a", Stdin: true}},
	}}
	_, problems := runapi.FromPod(pod)
	for _, field := range []string{"spec.restartPolicy", "spec.nodeName", "spec.affinity", "metadata.finalizers", "[0].stdin", "[0].image"} {
		if !strings.Contains(fmt.Sprint(problems.ToAggregate()), field) {
			t.Errorf("%s is not named in %v", field, problems)
		}
	}
}

func TestOrdersAreBoundToKeySiteRunAndTicket(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	checktest.NoError(t, err)
	keys := []wire.PublicKey{wire.NamePublicKey(public)}
	sealed := checktest.Must(runapi.Seal(&runapi.Order{Site: "s", ID: "i", Ticket: "t", Action: runapi.Start}, key))
	for _, names := range []string{"sit", "xit", "sxt", "six"} {
		if _, err := runapi.Open(sealed, keys, names[:1], names[1:2], names[2:]); (err == nil) != (names == "sit") {
			t.Errorf("opened as %s: %v", names, err)
		}
	}
	sealed.Payload = append(sealed.Payload, ' ')
	if _, err := runapi.Open(sealed, keys, "s", "i", "t"); !errors.Is(err, wire.ErrSignature) {
		t.Errorf("a changed order: %v", err)
	}
}

func FuzzStatus(f *testing.F) {
	f.Add(`{"ticket":"t","state":"Failed","message":"a\u001b]0;b\u0007","output":[{"text":"\u009b2J\r\u202e` + strings.Repeat("é", 99) + `\u001b"}]}`)
	f.Fuzz(func(t *testing.T, stream string) {
		_ = runapi.Receive(strings.NewReader(stream), func(s *runapi.Status) error { // every stream ends with an error
			if err := s.Clean(101); err != nil {
				return err
			}
			var output string
			for _, o := range s.Output {
				output += o.Text
			}
			obeyed := func(r rune) bool { return r != '\n' && r != '\t' && !unicode.IsGraphic(r) }
			if len(output) > 101 || !utf8.ValidString(output) || strings.ContainsFunc(output+s.Message+s.Node, obeyed) {
				t.Errorf("after cleaning: %+q", []string{output, s.Message, s.Node})
			}
			return nil
		})
	})
}

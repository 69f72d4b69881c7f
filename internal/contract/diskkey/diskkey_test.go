package diskkey_test

import (
	"bytes"
	"testing"

	"github.com/atollhq/atoll/internal/contract/diskkey"
)

// FuzzAnswer holds that a helper answers the node's own request and no variation of it.
func FuzzAnswer(f *testing.F) {
	must := func(err error) {
		if err != nil {
			f.Fatal(err)
		}
	}
	identity := func(secret string) diskkey.Identity {
		i, err := diskkey.NewIdentity([]byte(secret))
		must(err)
		return i
	}
	node, helper, other := identity("node"), identity("helper"), identity("other")
	envelope, err := node.Envelope(helper.ID, []byte("share"))
	must(err)
	own, open, err := node.Ask(envelope)
	must(err)
	borrowed, openOther, err := other.Ask(envelope)
	must(err)
	answer, err := helper.Answer(own)
	must(err)
	if share, err := open(answer); err != nil || string(share) != "share" {
		f.Fatalf("the share is %q, %v", share, err)
	}
	if _, err := openOther(answer); err == nil {
		f.Fatal("another request's key opens the answer")
	}
	if _, err := node.Answer(own); err == nil {
		f.Fatal("the node opens its envelope without the helper")
	}
	f.Add(string(other.ID), envelope, borrowed.ReplyKey, borrowed.Signature)
	f.Add(string(node.ID), envelope, borrowed.ReplyKey, own.Signature)
	f.Add("", []byte{}, []byte{}, []byte{})
	f.Fuzz(func(t *testing.T, id string, envelope, reply, signature []byte) {
		_, err := helper.Answer(diskkey.Request{Node: diskkey.ID(id), Envelope: envelope, ReplyKey: reply, Signature: signature})
		if err == nil && !bytes.Equal(reply, own.ReplyKey) {
			t.Error("the helper answered for a key that the node did not sign")
		}
	})
}

package route

import (
	"errors"
	"regexp"
)

// ClientCert is what a rule demands of the client's TLS certificate. A missing or invalid certificate gets 400.
type ClientCert struct {
	CAs   string `json:"cas"`   // a key of Listener.ClientCAs
	Depth int    `json:"depth"` // the most intermediate CAs
	// Optional admits clients without a certificate, and AnyIssuer those whose issuer is unknown.
	Optional  bool `json:"optional,omitempty"`
	AnyIssuer bool `json:"anyIssuer,omitempty"`
	// Subject is RE2 without anchors. A client gets 403 unless its certificate is valid and has a matching subject.
	Subject   string `json:"subject,omitempty"`
	ErrorPage string `json:"errorPage,omitempty"` // where a client is redirected in place of a 400
	Pass      bool   `json:"pass,omitempty"`      // the backend gets the whole certificate
}

func (c *ClientCert) validate() error {
	if c == nil {
		return nil
	}
	_, err := regexp.Compile(c.Subject)
	return errors.Join(err, require(isURLText(c.ErrorPage), "the error page %q is not a URL", c.ErrorPage))
}

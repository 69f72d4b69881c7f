package enrol

import "crypto/x509"

// Reconfigure stands for a restart of the hub with other keys. No request may be under way.
func (s *Service) Reconfigure(change func(*Config)) { change(&s.cfg) }

// EncodeRetired returns what a hub adds to its CAs for a former one.
func EncodeRetired(ca *x509.Certificate) []byte { return encodeRetired([]*x509.Certificate{ca}) }

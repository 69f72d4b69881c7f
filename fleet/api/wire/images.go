package wire

// Paths by which a site fetches images. They lie below PathBlobs, so the channel treats them as bulk. Each is followed
// by "IMAGE/MANIFEST": the digest that the site's release names, and the same digest or an entry of that index. The
// hub can thus check a request by reading two small documents.
const (
	PathImageManifest = PathBlobs + "images/manifest/" // + IMAGE/MANIFEST
	PathImageBlob     = PathBlobs + "images/blob/"     // + IMAGE/MANIFEST/BLOB; takes a Range
	// PathImageDelta is followed by IMAGE/MANIFEST/LAYER and the same three digests of the base. The answer is a
	// DeltaOffer, or 204 when the whole layer is the better choice, or 503 with Retry-After while the delta is made.
	PathImageDelta = PathBlobs + "images/delta1/"
	// PathImageDeltaData is followed by the six digests of PathImageDelta and by DeltaOffer.Digest; takes a Range.
	PathImageDeltaData = PathBlobs + "images/delta1-data/"
)

// MaxManifest is the size limit of an image manifest or index, in bytes.
const MaxManifest = 4 << 20

// DeltaOffer describes a delta that turns the plain tar of one layer into that of another.
type DeltaOffer struct {
	Digest     Digest `json:"digest"` // of the delta
	Size       int64  `json:"size"`
	BaseSize   int64  `json:"baseSize"`   // of the base's plain tar
	TargetSize int64  `json:"targetSize"` // of the plain tar that results
}

"""A fake timestamp authority (RFC 3161)."""

import datetime
import hashlib
import itertools

from asn1crypto import algos, cms, core, tsp
from asn1crypto import x509 as asn1_x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from tests.harness.mocks.sigstore.authority import self_signed, tsa_certificate

_ROOT = "fake timestamp root"
_POLICY = "1.3.6.1.4.1.57264.2"


class TimestampAuthority:
    """A timestamp authority with its own root CA."""

    def __init__(self) -> None:
        root_key = ec.generate_private_key(ec.SECP256R1())
        self._key = ec.generate_private_key(ec.SECP256R1())
        root = self_signed(_ROOT, root_key)
        leaf = tsa_certificate("fake timestamps", self._key.public_key(), _ROOT, root_key)
        self.chain = (leaf, root)
        self._serials = itertools.count(1)

    def respond(self, request: bytes) -> bytes:
        """Return the DER-encoded response to a timestamp request.

        Raises:
            ValueError: the request is malformed.
        """
        query = tsp.TimeStampReq.load(request, strict=True)
        info = {
            "version": "v1",
            "policy": _POLICY,
            "message_imprint": query["message_imprint"],
            "serial_number": next(self._serials),
            "gen_time": datetime.datetime.now(datetime.UTC).replace(microsecond=0),
        }
        if query["nonce"].native is not None:
            info["nonce"] = query["nonce"].native
        token = self._sign(tsp.TSTInfo(info))
        response = {"status": {"status": "granted"}, "time_stamp_token": token}
        return bytes(tsp.TimeStampResp(response).dump())

    def _sign(self, info: tsp.TSTInfo) -> cms.ContentInfo:
        der = self.chain[0].public_bytes(Encoding.DER)
        certificate = asn1_x509.Certificate.load(der)
        content = info.dump()
        identifier = tsp.ESSCertIDv2({"cert_hash": hashlib.sha256(der).digest()})
        attributes = cms.CMSAttributes(
            [
                {"type": "content_type", "values": ["tst_info"]},
                {"type": "message_digest", "values": [hashlib.sha256(content).digest()]},
                {
                    "type": "signing_certificate_v2",
                    "values": [tsp.SigningCertificateV2({"certs": [identifier]})],
                },
            ]
        )
        signer = cms.SignerInfo(
            {
                "version": "v1",
                "sid": cms.SignerIdentifier(
                    "issuer_and_serial_number",
                    {"issuer": certificate.issuer, "serial_number": certificate.serial_number},
                ),
                "digest_algorithm": algos.DigestAlgorithm({"algorithm": "sha256"}),
                "signed_attrs": attributes,
                "signature_algorithm": algos.SignedDigestAlgorithm({"algorithm": "sha256_ecdsa"}),
                "signature": self._key.sign(attributes.dump(), ec.ECDSA(SHA256())),
            }
        )
        signed = cms.SignedData(
            {
                "version": "v3",
                "digest_algorithms": [algos.DigestAlgorithm({"algorithm": "sha256"})],
                "encap_content_info": {
                    "content_type": "tst_info",
                    "content": core.ParsableOctetString(content),
                },
                "certificates": [cms.CertificateChoices("certificate", certificate)],
                "signer_infos": [signer],
            }
        )
        return cms.ContentInfo({"content_type": "signed_data", "content": signed})

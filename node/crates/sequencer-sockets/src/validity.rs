//! Checks a certificate as the other side of a connection will, so that one that cannot work is refused before it is used.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

/// Largest lead of an issuer's clock, in seconds. A certificate that becomes valid within this time does not prevent a start.
const ISSUER_LEAD_S_MAX: u64 = 300;

/// Reason why the other side would refuse a certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Flaw {
    #[error("the certificate expired at {}. Renew it, or correct this host's clock", utc(*.0))]
    Expired(UnixTime),
    #[error("the certificate is not valid until {}. Wait, or correct the clock of this host or of the issuer", utc(*.0))]
    Early(UnixTime),
    #[error("the certificate is marked as a CA. Issue one with basicConstraints=CA:FALSE")]
    Authority,
    #[error("the certificate lacks the extended key usage {0}. Issue one with serverAuth and clientAuth")]
    Usage(&'static str),
    #[error(
        "no CA in ca.crt has issued the certificate. Add its CA to ca.crt, and intermediate CAs to tls.crt"
    )]
    Issuer,
    #[error(
        "the signature of the certificate has an unsupported algorithm. Sign it with ECDSA (P-256 or P-384, and SHA-256 or SHA-384), Ed25519, or RSA \
         (2048 bits or more, and SHA-2)"
    )]
    Algorithm,
    #[error("the certificate is invalid ({0}). Issue a new one")]
    Other(Error),
}

/// A certificate with the intermediate CAs that it is sent with, and the CAs that its owner trusts.
pub(crate) struct Chain<'a> {
    pub(crate) certificate: &'a CertificateDer<'a>,
    pub(crate) intermediates: &'a [CertificateDer<'a>],
    pub(crate) roots: &'a [TrustAnchor<'a>],
    pub(crate) algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    /// Members accept connections too, and must trust each other. Other programs may have a CA that only the members know.
    pub(crate) is_member: bool,
}

impl Chain<'_> {
    /// Checks the chain now. A renewal must be valid already, because the certificate that it replaces still works.
    pub(crate) fn check(&self, is_renewal: bool) -> Result<(), Flaw> {
        let mut time = UnixTime::now();
        let latest = time.as_secs() + if is_renewal { 0 } else { ISSUER_LEAD_S_MAX };
        loop {
            match self.check_at(time) {
                Err(Flaw::Early(begin)) if begin.as_secs() <= latest => time = begin,
                outcome => return outcome,
            }
        }
    }

    fn check_at(&self, time: UnixTime) -> Result<(), Flaw> {
        let certificate = EndEntityCert::try_from(self.certificate).map_err(Flaw::Other)?;
        let usages = [("clientAuth", KeyUsage::client_auth()), ("serverAuth", KeyUsage::server_auth())];
        for (name, usage) in usages.into_iter().take(if self.is_member { 2 } else { 1 }) {
            let Err(error) = certificate.verify_for_usage(
                self.algorithms,
                self.roots,
                self.intermediates,
                time,
                usage,
                None,
                None,
            ) else {
                continue;
            };
            return Err(match error {
                Error::CertExpired { not_after, .. } => Flaw::Expired(not_after),
                Error::CertNotValidYet { not_before, .. } => Flaw::Early(not_before),
                Error::CaUsedAsEndEntity => Flaw::Authority,
                Error::RequiredEkuNotFoundContext(_) => Flaw::Usage(name),
                // An invalid signature comes from a CA with the issuer's name and another key.
                Error::UnknownIssuer | Error::InvalidSignatureForPublicKey if !self.is_member => continue,
                Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => Flaw::Issuer,
                Error::UnsupportedSignatureAlgorithmContext(_)
                | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => Flaw::Algorithm,
                other => Flaw::Other(other),
            });
        }
        Ok(())
    }
}

/// Formats a time as `2026-01-31 23:59:00 UTC`.
fn utc(time: UnixTime) -> String {
    let (mut day, second) = (time.as_secs() / 86_400, time.as_secs() % 86_400);
    let (mut year, mut month) = (1970_u64, 1);
    loop {
        let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
        let days = match month {
            2 => 28 + u64::from(is_leap),
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        if day < days {
            break;
        }
        day -= days;
        (year, month) = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
    }
    format!(
        "{year}-{month:02}-{:02} {:02}:{:02}:{:02} UTC",
        day + 1,
        second / 3600,
        second / 60 % 60,
        second % 60
    )
}

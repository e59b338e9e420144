"""Converts the exceptions of obstore, which have their facts only as text, to errors with a cause and a next step.

The text has a summary with the URL and the server's answer, then a dump of the causes. Messages never repeat the URL,
which may contain a signature.
"""

import html
import re
from typing import Final, NamedTuple, Self

from obstore.exceptions import BaseError, NotSupportedError, PermissionDeniedError, UnauthenticatedError

from sequencer._problems import Problem, Step
from sequencer._system._store_provider import RETRY_AFTER_S
from sequencer.errors import ConfigError, NotAuthorizedError, SequencerError, UnavailableError
from sequencer.object_store._location import Location

_DUMP: Final = "\n\nDebug source:"
_REASON_CHARACTERS_MAX: Final = 400
_CREDENTIALS: Final = {
    "s3": "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN",
    "gs": "GOOGLE_SERVICE_ACCOUNT",
    "az": "AZURE_STORAGE_ACCOUNT_KEY",
}
_LOCKED: Final = re.compile("object lock|WORM protected|retention policy", re.IGNORECASE)
_TOKEN_REQUEST: Final = re.compile("/latest/api/token|/computeMetadata/|/metadata/identity/")
"""Paths at which a host asks its cloud for credentials."""
_COLD: Final = {
    "InvalidObjectState": "GLACIER, DEEP_ARCHIVE or an archive tier",
    "BlobArchived": "Archive",
    "BlobBeingRehydrated": "Archive",
}
"""Errors for an object that must be retrieved first, with its storage class in case the answer does not name it."""


class ColdObjectError(NotAuthorizedError):
    """The storage class of an object permits no read. That is no damage, so nothing may delete the object for it."""


class Answer(NamedTuple):
    """A server's answer to a failed request."""

    status: int
    """Status of HTTP; 0 without an answer."""
    code: str
    """Name of the error, such as `NoSuchBucket`; empty without one."""
    reason: str
    """Status, code and message in one line; without an answer, the cause of the failure."""
    storage_class: str = ""
    """That of the object, with its access tier; empty if the answer does not name it."""

    @classmethod
    def of(cls, error: BaseException) -> Self:
        """Read the answer from an exception of obstore."""
        found = re.search(r"status code: ((\d{3})[^:]*): (.*)", str(error).partition(_DUMP)[0], re.DOTALL)
        if found is None:
            return cls(0, "", reason_of(error))
        status, number, body = found.groups()
        code, message = (_element(body, name) for name in ("Code", "Message"))
        parts = (status, code, message if code else re.sub("<[^>]*>", " ", body).strip())
        storage_class = _one_line(f"{_element(body, 'StorageClass')} {_element(body, 'AccessTier')}")
        return cls(int(number), code, _one_line(": ".join(filter(None, parts))), storage_class)

    @property
    def lacks_bucket(self) -> bool:
        """Whether the bucket is missing, and not only an object."""
        return self.code in ("NoSuchBucket", "ContainerNotFound")

    @property
    def is_locked(self) -> bool:
        """Whether the object exists, and the bucket protects it against changes."""
        return self.status in (0, 403) and _LOCKED.search(self.reason) is not None


def reason_of(error: BaseException) -> str:
    """Return the cause of a failure without an answer."""
    summary, _, dump = str(error).partition(_DUMP)
    summary = re.sub(r"(?s).*Error performing \w+ \S+ in .*? - (HTTP error: )?", "", summary)
    causes = re.findall(r'(?:message|error): "(.+)"', dump) or re.findall(r"\bTimedOut\b", dump)
    return _one_line(": ".join([summary, *causes[-1:]])) or type(error).__name__


def explain(error: BaseException, failure: str, location: Location) -> SequencerError | None:
    """Return the error for the user; None if the exception is not from obstore.

    Only failures that cannot pass by themselves are no `UnavailableError`.
    """
    # The class of a panic cannot be imported.
    if type(error).__name__ == "PanicException":
        text = f"{failure}: no valid request can be made of the provider's environment variables. Check them."
        return ConfigError(text, path="store")
    if isinstance(error, ValueError):
        return ConfigError(f"{_one_line(failure)}: the name is invalid.", path="store")
    if not isinstance(error, BaseError | OSError):
        return None
    answer, variables = Answer.of(error), _CREDENTIALS[location.scheme]
    why = answer.reason
    if answer.code in _COLD:
        return _cold(failure, answer).error(ColdObjectError)
    if answer.code == "RequestTimeTooSkewed":
        why = f"the clock of this host differs too much from that of the store ({why})"
    elif (
        isinstance(error, PermissionDeniedError | UnauthenticatedError)
        or answer.status in (401, 403)
        or answer.code == "InvalidToken"
        # The answer to a deletion of several objects has status 200, and an error for each of them.
        or "(code: AccessDenied)" in str(error)
    ):
        if answer.is_locked:
            return NotAuthorizedError(
                f"{failure}: Object Lock or a retention policy of the bucket protects it ({why}). Try again when that "
                "period has ended."
            )
        return NotAuthorizedError(
            f"{failure}: the store rejects the credentials, or they do not permit this ({why}). Check the "
            f"permissions, and {variables}."
        )
    elif not answer.status and _TOKEN_REQUEST.search(str(error)):
        why = (
            f"the environment has no credentials, and the host's cloud provides none ({why}). Set {variables}"
        )
    elif mistake := _mistake(error, answer, location):
        return ConfigError(f"{failure}: {mistake}.", path="store")
    elif not answer.status:
        why = f"{location.endpoint or 'the provider'} gives no valid answer ({why})"
        if certificate := re.search(r"InvalidCertificate\(\s*(\w+)", str(error)):
            why = f"the certificate of the server is invalid ({certificate[1].removesuffix('Context')})"
    return UnavailableError(f"{failure}: {why}.", retry_after_s=RETRY_AFTER_S)


def _cold(failure: str, answer: Answer) -> Problem:
    name = answer.storage_class or _COLD[answer.code]
    text = f"{failure}: its storage class, {name}, permits no direct read ({answer.reason})."
    step = Step(
        "Retrieve it and all newer objects with the provider's tools, and let lifecycle rules choose only classes "
        "with instant access."
    )
    return Problem("cold_object", text, {"storage_class": name}, (step,))


def _mistake(error: BaseException, answer: Answer, location: Location) -> str:
    """Return the wrong setting that has caused a failure, and its remedy; empty if there is none."""
    text, why = str(error), answer.reason
    if answer.lacks_bucket or answer.status == 404:
        return f"the bucket does not exist ({why}). Check its name and the endpoint, or create it"
    if answer.status == 501 or isinstance(error, NotSupportedError):
        return (
            f"the store does not support this request ({why}). Backups need conditional writes (If-None-Match): "
            "upgrade the server, or use another store"
        )
    if answer.code in ("AuthorizationHeaderMalformed", "PermanentRedirect") or "BareRedirect" in text:
        return f"the region seems to be wrong ({why}). Name the bucket's region in the URL, as ?region=eu-central-1"
    if re.search(r"InvalidCertificate\(\s*(UnknownIssuer|BadSignature)", text):
        variable = "AWS_CA_BUNDLE" if location.scheme == "s3" else "SSL_CERT_FILE"
        return f"the certificate of the server is from an unknown CA. Set {variable} to a file with that CA"
    if "NotValidForName" in text:
        return "the certificate of the server is for another name. Use that name in the endpoint"
    if "InvalidContentType" in text:
        return f"{location.endpoint} does not use TLS. Check the port, or write http://"
    return ""


def _element(body: str, name: str) -> str:
    found = re.search(f"<{name}>(.*?)</{name}>", body, re.DOTALL)
    return html.unescape(found[1]) if found else ""


def _one_line(text: str) -> str:
    words = "".join(one if one.isprintable() else " " for one in text).split()
    return " ".join(words)[:_REASON_CHARACTERS_MAX].rstrip(".")

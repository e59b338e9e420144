"""An object store in memory that pages its listings like a bucket, and counts what its users ask for."""

import bisect
from collections import Counter
from datetime import UTC, datetime

from sequencer._system._store_provider import PAGE_NAMES
from sequencer.environment import Transport
from sequencer.errors import NotAuthorizedError
from sequencer.object_store import ObjectStore, StoredObject
from support.environment import ManualClock, immediate


class MemoryStore:
    """A `Provider`.

    Attributes:
        objects: Data and time of writing of each object, by its name.
        counts: Requests by their kind, and the `names` that were listed and the bytes that were `written`.
        before_request: Called with the kind and the name of each request; it may raise, or change the store.
    """

    def __init__(self, clock=None):
        self.clock = clock or ManualClock()
        self.objects = {}
        self.counts = Counter()
        self.forbids_deletion = False
        self.page_names = PAGE_NAMES
        self.before_request = lambda _kind, _name: None
        self._names = []

    def open(self, url="s3://memory", **options):
        """Return an `ObjectStore` with these objects, whose background work runs at once."""
        return ObjectStore(url, environment=immediate(self.clock, _OneStore(self)), **options)

    def put(self, name, content, *, may_replace):
        """Write an object."""
        self._request("put", name)
        if name in self.objects and not may_replace:
            return False
        data = content()
        data = data if isinstance(data, bytes) else b"".join(data)
        if name not in self.objects:
            bisect.insort(self._names, name)
        self.objects[name] = data, datetime.fromtimestamp(self.clock.time(), UTC)
        self.counts["written"] += len(data)
        return True

    def get(self, name):
        """Return an object."""
        return self._data("get", name)

    def size(self, name):
        """Return the size of an object."""
        return len(self._data("head", name))

    def get_range(self, name, start, end):
        """Return a part of an object."""
        return self._data("get", name)[start:end]

    def list(self, prefix, after):
        """Yield objects. Each page shows the moment at which the caller reaches it."""
        prefix = f"{prefix.rstrip('/')}/".lstrip("/")
        while True:
            self._request("list", prefix)
            start = bisect.bisect_right(self._names, max(after, prefix))
            names = [name for name in self._names[start : start + self.page_names] if name.startswith(prefix)]
            self.counts["names"] += len(names)
            yield from [StoredObject(one, len(self.objects[one][0]), self.objects[one][1]) for one in names]
            if len(names) < self.page_names:
                return
            after = names[-1]

    def folders(self, prefix):
        """Return the folders directly below a prefix."""
        self._request("list", prefix)
        found, start = [], f"{prefix}/"
        while (index := bisect.bisect_right(self._names, start)) < len(self._names):
            if not (start := self._names[index]).startswith(f"{prefix}/"):
                break
            folder, slash, _ = start[len(prefix) + 1 :].partition("/")
            if slash:
                found.append(folder)
                start = f"{prefix}/{folder}/\x7f"
        self.counts["names"] += len(found)
        return found

    def delete(self, names):
        """Delete objects, unless that is forbidden."""
        self._request("delete", names[0])
        if self.forbids_deletion:
            raise NotAuthorizedError(f"{names[0]} cannot be deleted: the bucket forbids it.")
        self.lose(names)

    def lose(self, names):
        """Remove objects without a request, as a lifecycle rule does."""
        for name in names:
            if self.objects.pop(name, None) is not None:
                del self._names[bisect.bisect_left(self._names, name)]

    def explain(self, _error, _failure):
        """Leave all errors as they are."""

    def _data(self, kind, name):
        self._request(kind, name)
        if name not in self.objects:
            raise FileNotFoundError(name)
        return self.objects[name][0]

    def _request(self, kind, name):
        self.counts[kind] += 1
        self.before_request(kind, name)


class _OneStore(Transport):
    def __init__(self, provider):
        self._provider = provider

    def open_store(self, _url):
        return self._provider

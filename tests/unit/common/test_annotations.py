"""Annotations that Python computes on first use."""

import decimal

from sequencer._annotations import method_hints, signature_of


def test_a_method_may_have_the_name_of_a_module_in_its_annotations():
    class Answer:
        pass

    class Machine:
        def decimal(self, amount: decimal.Decimal) -> Answer:
            return Answer()

    assert list(signature_of(Machine.decimal).parameters) == ["self", "amount"]
    assert method_hints(Machine.decimal) == {"amount": decimal.Decimal, "return": Answer}

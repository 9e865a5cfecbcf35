//! Resource lists and their quantities as integers, for comparisons and cgroup limits.

use api::quantity::Quantity as Exact;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::BTreeMap;

/// `v1.ResourceList`.
pub(crate) type ResourceList = BTreeMap<String, Quantity>;

/// Upper bound of [`milli_value`]: the sum of 64 containers does not overflow.
const MAX_MILLI_VALUE: i64 = i64::MAX >> 6;
/// Upper bound of [`integer_value`]: its thousandfold does not overflow.
const MAX_INTEGER_VALUE: i64 = MAX_MILLI_VALUE / 1000;

/// A quantity in thousandths, rounded up.
pub(crate) fn milli_value(quantity: &Quantity) -> i64 {
    Exact::of_validated(&quantity.0).milli_value().clamp(-MAX_MILLI_VALUE, MAX_MILLI_VALUE)
}

/// A quantity in whole units, rounded up.
pub(crate) fn integer_value(quantity: &Quantity) -> i64 {
    Exact::of_validated(&quantity.0).value().clamp(-MAX_INTEGER_VALUE, MAX_INTEGER_VALUE)
}

/// The quantity of a resource in whole units, if the list has it.
pub(crate) fn integer_value_of(list: Option<&ResourceList>, name: &str) -> Option<i64> {
    list?.get(name).map(integer_value)
}

/// The quantity of a resource in thousandths, if the list has it.
pub(crate) fn milli_value_of(list: Option<&ResourceList>, name: &str) -> Option<i64> {
    list?.get(name).map(milli_value)
}

/// A quantity as the API server returns it: `1500000` with a binary format becomes `1500k`.
pub(crate) fn as_stored(amount: Exact) -> Quantity {
    Quantity(Exact::of_validated(&amount.to_string()).to_string())
}

/// Page size in bytes of a resource such as `hugepages-2Mi`; `None` for other resources.
pub(crate) fn huge_page_size(name: &str) -> Option<u64> {
    name.strip_prefix("hugepages-")?.parse::<Exact>().ok()?.value().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_beyond_an_integer_are_capped_so_that_sums_do_not_overflow() {
        let huge = Quantity("1e21".into());
        assert_eq!([&huge; 64].into_iter().map(milli_value).sum::<i64>(), 64 * MAX_MILLI_VALUE);
        assert_eq!(1000 * integer_value(&huge), 1000 * MAX_INTEGER_VALUE);
        assert_eq!(integer_value(&Quantity("1001m".into())), 2);
    }
}

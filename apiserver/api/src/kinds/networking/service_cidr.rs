//! ServiceCIDRs.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{get, list, texts},
    go_text,
    kinds::definition::KindDef,
    shared::addresses,
    status::{Errors, Path},
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("networking.k8s.io"),
    kind: Cow::Borrowed("ServiceCIDR"),
    update_checks_name: false,
    validate_create,
    validate_update,
    cells,
    ..KindDef::DEFAULT
};

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    let path = path.child("cidrs");
    let count = list(spec, "cidrs").len();
    if count == 0 {
        errors.required(&path, "at least one CIDR required");
        return;
    }
    if count > 2 {
        let why = "may only hold up to 2 values";
        let shown = go_text::shown("io.k8s.api.networking.v1.ServiceCIDRSpec", spec);
        errors.invalid_raw(&path, shown, why);
        return;
    }
    for (index, range) in texts(spec, "cidrs").into_iter().enumerate() {
        addresses::validate_cidr(range, &path.index(index), errors);
    }
    let six: Vec<bool> = texts(spec, "cidrs")
        .into_iter()
        .filter(|range| addresses::is_cidr(range))
        .map(|range| range.contains(':'))
        .collect();
    if six.len() == 2 && six[0] == six[1] {
        let why = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and \
                   2001:db8::/64";
        errors.invalid(&path, get(spec, "cidrs").clone(), why);
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    const IMMUTABLE: &str = "field is immutable";
    let ranges = |object| texts(get(object, "spec"), "cidrs");
    let (now, before) = (ranges(new), ranges(old));
    let path = Path::new("spec");
    let path = path.child("cidrs");
    let is_second_added = before.len() == 1 && now.len() == 2;
    if now.len() != before.len() && !is_second_added {
        errors.invalid(&path, get(get(new, "spec"), "cidrs").clone(), IMMUTABLE);
        return;
    }
    for (at, (range, old)) in now.iter().zip(&before).enumerate() {
        if range != old {
            errors.invalid(&path.index(at), *range, IMMUTABLE);
        }
    }
    if is_second_added {
        validate_create(new, errors);
    }
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let ranges: Vec<&str> = row.list("/spec/cidrs").iter().filter_map(Value::as_str).collect();
    vec![row.name(), ranges.join(",").into(), row.age()]
}

//! Trust anchors of a `clusterTrustBundle` projection. Pure.

use client::selector::Selector;
use k8s_openapi::api::certificates::v1::ClusterTrustBundle;
use k8s_openapi::api::core::v1::ClusterTrustBundleProjection;
use rustls_pki_types::{CertificateDer, pem::PemObject};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Certificates of the selected bundles as PEM, each once and without comments.
pub(crate) fn anchors(
    bundles: &[Arc<ClusterTrustBundle>],
    projection: &ClusterTrustBundleProjection,
) -> Result<String, String> {
    let selector = Selector::compile(projection.label_selector.as_ref());
    let is_selected = |bundle: &ClusterTrustBundle| {
        if projection.name.is_some() {
            return bundle.metadata.name == projection.name;
        }
        bundle.spec.signer_name == projection.signer_name
            && selector.matches(bundle.metadata.labels.as_ref())
    };
    let selected = bundles.iter().filter(|bundle| is_selected(bundle));
    let anchors: BTreeSet<String> =
        selected.flat_map(|bundle| certificates(&bundle.spec.trust_bundle)).collect();
    if anchors.is_empty() && projection.optional != Some(true) {
        return Err(match &projection.name {
            Some(name) => format!("clustertrustbundle.certificates.k8s.io {name:?} not found"),
            None => "combination of signerName and labelSelector matched zero ClusterTrustBundles"
                .into(),
        });
    }
    Ok(anchors.into_iter().collect())
}

/// Each certificate of a PEM text, in canonical form.
pub(super) fn certificates(text: &str) -> impl Iterator<Item = String> {
    let format = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    let found = CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok);
    found.map(move |der| pem::encode_config(&pem::Pem::new("CERTIFICATE", der.to_vec()), format))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    const A: &str = "-----BEGIN CERTIFICATE-----\nYQ==\n-----END CERTIFICATE-----\n";
    const B: &str = "-----BEGIN CERTIFICATE-----\nYg==\n-----END CERTIFICATE-----\n";

    fn project(projection: Value) -> Result<String, String> {
        let bundles = [("old", A.to_owned()), ("new", format!("{B}comment\n{A}"))];
        let bundles = bundles.map(|(name, text)| {
            let bundle = json!({"metadata": {"name": name, "labels": {"age": name}},
                "spec": {"signerName": "a.io/b", "trustBundle": text}});
            Arc::new(from_value(bundle).unwrap())
        });
        anchors(&bundles, &from_value(projection).unwrap())
    }

    #[test]
    fn selected_bundles_are_merged() {
        let of_signer = |labels| project(json!({"signerName": "a.io/b", "labelSelector": labels}));
        assert_eq!(of_signer(json!({})).unwrap(), format!("{A}{B}"));
        assert_eq!(of_signer(json!({"matchLabels": {"age": "old"}})).unwrap(), A);
        assert_eq!(project(json!({"name": "old"})).unwrap(), A);
    }

    #[test]
    fn only_an_optional_projection_may_select_nothing() {
        for mut projection in [
            json!({"name": "other"}),
            json!({"signerName": "a.io/b"}),
            json!({"signerName": "a.io/other", "labelSelector": {}}),
        ] {
            assert!(project(projection.clone()).is_err());
            projection["optional"] = true.into();
            assert_eq!(project(projection).unwrap(), "");
        }
    }
}

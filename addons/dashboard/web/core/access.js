// `kubectl auth can-i`, to offer only what will work. The API server still decides each request.
import { k8s } from "./api.js";
import { useEffect, useState } from "./view.js";

/**
 * @typedef {{verb: string, group?: string, resource: string, subresource?: string, namespace?: string,
 *   name?: string}} Attributes
 */

const CACHE_MS = 30_000;
/** @type {Map<string, Promise<boolean>>} */
const reviews = new Map();

/**
 * A review that fails counts as allowed: the request itself then reports the real cause.
 * @param {Attributes} resourceAttributes
 * @returns {Promise<boolean>}
 */
export function can(resourceAttributes) {
  const key = JSON.stringify(resourceAttributes);
  const cached = reviews.get(key);
  if (cached) return cached;
  const body = { apiVersion: "authorization.k8s.io/v1", kind: "SelfSubjectAccessReview", spec: { resourceAttributes } };
  const review = k8s("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", { method: "POST", body }).then(
    ({ status }) => Boolean(status.allowed),
    () => true,
  );
  reviews.set(key, review);
  setTimeout(() => reviews.delete(key), CACHE_MS);
  return review;
}

/**
 * @param {Attributes | null} attributes
 * @returns {boolean | undefined} Undefined until the review is back.
 */
export function useCan(attributes) {
  const key = JSON.stringify(attributes);
  const [result, setResult] = useState({ key: "", allowed: false });
  useEffect(() => {
    let wanted = true;
    if (attributes) can(attributes).then((allowed) => wanted && setResult({ key, allowed }));
    return () => {
      wanted = false;
    };
  }, [key]);
  return result.key === key ? result.allowed : undefined;
}
